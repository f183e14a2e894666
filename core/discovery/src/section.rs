//! The sections of a job that say where its targets are, each with the provider that it asks for.

use config::sections::client::Http;
use config::sections::discovery::aws::Ec2;
use config::sections::discovery::cloud::{Azure, Gce};
use config::sections::discovery::docker::Docker;
use config::sections::discovery::kubernetes::Kubernetes;
use config::sections::discovery::registry::Consul;
use config::sections::discovery::{Discovery, lists};

use crate::provider::azure::AzureMachines;
use crate::provider::consul::ConsulServices;
use crate::provider::dns::DnsNames;
use crate::provider::docker::DockerContainers;
use crate::provider::ec2::Ec2Instances;
use crate::provider::file::FileLists;
use crate::provider::gce::GceInstances;
use crate::provider::http::HttpLists;
use crate::provider::kubernetes::KubernetesTargets;
use crate::provider::{Environment, GroupSender, Provider};

/// A section, such as the second one of a job's `dns_sd_configs`. Equal ones share a provider.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) enum Section {
    File(lists::File),
    Http(Http<lists::HttpList>),
    Dns(lists::Dns),
    Consul(Http<Consul>),
    Docker(Http<Docker>),
    Kubernetes(Http<Kubernetes>),
    Ec2(Http<Ec2>),
    Azure(Http<Azure>),
    Gce(Gce),
}

impl Section {
    /// The sections of a job that need a provider. Lists in the configuration itself do not.
    pub(crate) fn all(settings: &Discovery) -> Vec<Self> {
        let files =
            settings.file_sd_configs.iter().flatten().map(|file| Self::File(file.0.clone()));
        let names = settings.dns_sd_configs.iter().flatten().map(|dns| Self::Dns(dns.0.clone()));
        files
            .chain(settings.http_sd_configs.iter().flatten().cloned().map(Self::Http))
            .chain(names)
            .chain(settings.consul_sd_configs.iter().flatten().cloned().map(Self::Consul))
            .chain(settings.docker_sd_configs.iter().flatten().cloned().map(Self::Docker))
            .chain(settings.kubernetes_sd_configs.iter().flatten().cloned().map(Self::Kubernetes))
            .chain(settings.ec2_sd_configs.iter().flatten().cloned().map(Self::Ec2))
            .chain(settings.azure_sd_configs.iter().flatten().cloned().map(Self::Azure))
            .chain(settings.gce_sd_configs.iter().flatten().cloned().map(Self::Gce))
            .collect()
    }

    /// The kind of discovery, in Prometheus' word.
    pub(crate) fn mechanism(&self) -> &'static str {
        match self {
            Self::File(_) => "file",
            Self::Http(_) => "http",
            Self::Dns(_) => "dns",
            Self::Consul(_) => "consul",
            Self::Docker(_) => "docker",
            Self::Kubernetes(_) => "kubernetes",
            Self::Ec2(_) => "ec2",
            Self::Azure(_) => "azure",
            Self::Gce(_) => "gce",
        }
    }

    /// Makes the provider, and runs it.
    ///
    /// # Errors
    /// When it cannot be made, for example because a certificate cannot be read.
    pub(crate) async fn run(
        &self,
        environment: &Environment,
        groups: GroupSender,
    ) -> Result<(), String> {
        match self {
            Self::File(settings) => FileLists::new(settings).run(groups).await,
            Self::Http(settings) => HttpLists::new(settings, environment)?.run(groups).await,
            Self::Dns(settings) => DnsNames::new(settings).run(groups).await,
            Self::Consul(settings) => ConsulServices::new(settings, environment)?.run(groups).await,
            Self::Docker(settings) => {
                DockerContainers::new(settings, environment)?.run(groups).await;
            }
            Self::Kubernetes(settings) => {
                KubernetesTargets::new(settings, environment)?.run(groups).await;
            }
            Self::Ec2(settings) => Ec2Instances::new(settings, environment)?.run(groups).await,
            Self::Azure(settings) => AzureMachines::new(settings, environment)?.run(groups).await,
            Self::Gce(settings) => GceInstances::new(settings, environment)?.run(groups).await,
        }
        Ok(())
    }
}
