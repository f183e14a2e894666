//! The chain with a transport that plays STS, the container agent and instance metadata. No socket is opened.
//!
//! An issued key ID shows its origin: `KEY>a>b` is role `b`, assumed by role `a`, assumed with `KEY`.

mod endpoints;
mod refresh;
mod sources;

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use model::Clock;
use model::calendar::rfc3339;
use model::clock::ManualClock;
use parking_lot::Mutex;
use serde_json::json;
use tempfile::TempDir;
use url::form_urlencoded;

use super::*;

const LIFETIME_MS: i64 = 3_600_000;

/// What the next request gets instead of the regular response.
#[derive(Clone, Copy)]
enum Fault {
    Respond(u16, &'static str),
    Hang,
}

struct FakeAws {
    home: TempDir,
    clock: Arc<ManualClock>,
    faults: Mutex<VecDeque<Fault>>,
    requests: Mutex<Vec<String>>,
}

#[async_trait]
impl AwsTransport for FakeAws {
    async fn send(
        &self,
        route: AwsRoute,
        request: Request<Bytes>,
    ) -> Result<Response<Bytes>, String> {
        let body = String::from_utf8_lossy(request.body());
        let line = format!("{route:?} {} {} {body}", request.method(), request.uri());
        self.requests.lock().push(line.trim().to_owned());
        let fault = self.faults.lock().pop_front();
        let (status, body) = match fault {
            Some(Fault::Hang) => std::future::pending().await,
            Some(Fault::Respond(status, body)) => (status, body.to_owned()),
            None => (200, self.respond(&request)),
        };
        Ok(Response::builder().status(status).body(body.into()).unwrap())
    }
}

impl FakeAws {
    /// With this `~/.aws/config`. In it and in variables, `~` stands for the home directory.
    fn new(config: &str) -> Arc<Self> {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join(".aws")).unwrap();
        let clock = Arc::new(ManualClock::new(1_800_000_000_000));
        let aws = Self { home, clock, faults: Mutex::default(), requests: Mutex::default() };
        aws.write(".aws/config", aws.expand(config));
        aws.write("token", "JWT\n");
        Arc::new(aws)
    }

    fn expand(&self, text: &str) -> String {
        text.replace('~', self.home.path().to_str().unwrap())
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.home.path().join(name), content).unwrap();
    }

    fn fail(&self, faults: &[Fault]) {
        self.faults.lock().extend(faults);
    }

    fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.requests.lock())
    }

    /// `variables` has words like `PROFILE=a`, without the prefix `AWS_`.
    fn chain(self: &Arc<Self>, settings: AwsSettings, variables: &str) -> CredentialChain {
        let pairs = variables.split_whitespace().map(|word| word.split_once('=').unwrap());
        let values: BTreeMap<_, _> = pairs.chain([("HOME", "~")]).collect();
        let environment = AwsEnvironment::new(|name| {
            Some(self.expand(values.get(name.trim_start_matches("AWS_"))?))
        });
        CredentialChain::new(
            settings,
            environment,
            Arc::clone(self) as _,
            Arc::clone(&self.clock) as _,
        )
    }

    fn respond(&self, request: &Request<Bytes>) -> String {
        let header = |name| request.headers().get(name).map_or("", |value| value.to_str().unwrap());
        let expiration = rfc3339(self.clock.now_ms() + LIFETIME_MS);
        let issue = |id: String| {
            json!({"AccessKeyId": id, "SecretAccessKey": "s", "Token": "session", "Expiration": expiration}).to_string()
        };
        match request.uri().path() {
            "/latest/api/token" => "v2".to_owned(),
            "/latest/meta-data/placement/region" => "ap-south-1".to_owned(),
            "/latest/dynamic/instance-identity/document" => {
                json!({"region": "sa-east-1"}).to_string()
            }
            "/latest/meta-data/iam/security-credentials/" => "web\n".to_owned(),
            "/latest/meta-data/iam/security-credentials/web" => {
                issue(format!("instance:{}", header("x-aws-ec2-metadata-token")))
            }
            "/" => {
                let form: BTreeMap<_, _> = form_urlencoded::parse(request.body()).collect();
                let signer = header("authorization").split(['=', '/']).nth(1);
                let caller = signer.unwrap_or_else(|| &form["WebIdentityToken"]);
                let (action, role) = (&form["Action"], &form["RoleArn"]);
                format!(
                    "<{action}Response><{action}Result><Credentials><AccessKeyId>{caller}>{role}</AccessKeyId>\
                     <SecretAccessKey>s</SecretAccessKey><SessionToken>session</SessionToken>\
                     <Expiration>{expiration}</Expiration></Credentials></{action}Result></{action}Response>"
                )
            }
            path => issue(format!("{}:{}", &path[1..], header("authorization"))),
        }
    }
}

const KEYS: &str = "ACCESS_KEY_ID=ENV SECRET_ACCESS_KEY=s";
const WEB: &str = "WEB_IDENTITY_TOKEN_FILE=~/token ROLE_ARN=web";
const POD: &str = "CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:1/pod";

fn settings() -> AwsSettings {
    AwsSettings {
        default_region: DefaultRegion::Fixed("eu-west-1"),
        allows_instance: true,
        ..AwsSettings::default()
    }
}

fn keys(id: &str) -> String {
    format!("aws_access_key_id = {id}\naws_secret_access_key = s\n")
}

/// The key ID, or the error.
async fn identity(chain: &CredentialChain) -> String {
    chain.credentials().await.map_or_else(|error| error.to_string(), |found| found.key_id)
}
