//! The metrics endpoints of the kubelets. Like the real ones, they use TLS and let the API server authorize each client.

use std::collections::BTreeSet;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use serde_json::json;
use testkit::listener::{ServedPage, header};
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::control_plane::Api;
use crate::network::HOST;
use crate::text;

const KUBELET: &str = "kubelet_running_pods 7\n";
const CADVISOR: &str = "container_memory_working_set_bytes\
    {container=\"app\",id=\"/kubepods/a\",image=\"app\",namespace=\"shop\",pod=\"app-0\"} 1024\n\
    container_memory_working_set_bytes{id=\"/kubepods\"} 1024\n";
const PROBES: &str = "prober_probe_total{result=\"successful\"} 1\n";

/// The accepted tokens. Without this cache, which real kubelets also have, scrapes time out on a busy machine.
static AUTHORIZED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Serves until the test ends.
pub(super) fn serve(api: &Api) {
    let certificate = CertificateDer::from_pem_file(api.directory.join("server.crt")).unwrap();
    let key = PrivateKeyDer::from_pem_file(api.directory.join("server.key")).unwrap();
    let config = ServerConfig::builder_with_provider(aws_lc_rs::default_provider().into());
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = Arc::new(config.with_single_cert(vec![certificate], key).unwrap());
    let (listener, api) = (TcpListener::bind((HOST, 10250)).unwrap(), api.clone());
    thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let (tls, api) = (ServerConnection::new(Arc::clone(&config)).unwrap(), api.clone());
            thread::spawn(move || respond(&api, StreamOwned::new(tls, socket)).ok());
        }
    });
}

fn respond(api: &Api, stream: StreamOwned<ServerConnection, TcpStream>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut request = String::new();
    while stream.read_line(&mut request)? > 0 {
        if request.ends_with("\r\n\r\n") {
            let (status, body) = match request.split(' ').nth(1) {
                _ if !is_authorized(api, &request) => ("403 Forbidden", ""),
                Some("/metrics") => ("200 OK", KUBELET),
                Some("/metrics/cadvisor") => ("200 OK", CADVISOR),
                Some("/metrics/probes") => ("200 OK", PROBES),
                _ => ("404 Not Found", ""),
            };
            let page = ServedPage::new(status, "text/plain; version=0.0.4", body);
            stream.get_mut().write_all(&page.bytes)?;
            request.clear();
        }
    }
    Ok(())
}

fn is_authorized(api: &Api, request: &str) -> bool {
    let token = header(request, "authorization").and_then(|it| it.strip_prefix("Bearer "));
    let Some(token) = token else { return false };
    if AUTHORIZED.lock().unwrap().contains(token) {
        return true;
    }
    let review = json!({"spec": {"token": token}});
    let attributes = json!({"verb": "get", "resource": "nodes", "subresource": "metrics"});
    let is_allowed = api
        .request("POST", "/apis/authentication.k8s.io/v1/tokenreviews", &review)
        .is_ok_and(|it| api.allows(text(&it["status"]["user"]["username"]), &attributes));
    if is_allowed {
        AUTHORIZED.lock().unwrap().insert(token.to_owned());
    }
    is_allowed
}
