//! Clients that may reach the public Internet only, and servers on this machine, which they must leave alone.

use chassis::egress::Egress;

use super::*;
use crate::TcpClient;

fn public_only() -> Context {
    Context { egress: Egress::PublicOnly, ..Context::system() }
}

#[tokio::test]
async fn no_connection_is_made_to_this_machine_by_whatever_name() {
    let site = Site::start(Router::new()).await;
    let port = site.address.port();
    let client = HttpClient::new(&settings("{}"), &public_only()).unwrap();
    for host in ["127.0.0.1", "localhost", "[::ffff:127.0.0.1]", "0.0.0.0", "2130706433"] {
        let error = ask(&client, format!("http://{host}:{port}/")).await.unwrap_err();
        let is_refused = error.contains("may reach public addresses only");
        assert!(is_refused || error.contains("no such host"), "{host}: {error}");
    }
    let tcp = TcpClient::new(None, &public_only()).unwrap();
    let error = tcp.connect("localhost", port).await.err().unwrap().to_string();
    assert!(error.contains("may reach public addresses only"), "{error}");
    let request = ClientRequest { unix_socket: Some("/run/a.sock".to_owned()), ..get("http://a/") };
    let error = client.send(request).await.unwrap_err().to_string();
    assert!(error.contains("dial unix /run/a.sock: a configuration uploaded over HTTP"), "{error}");
    assert_eq!(site.accepted(), 0);
}

#[tokio::test]
async fn neither_does_a_login_or_a_proxy_get_there() {
    let site = Site::start(Router::new()).await;
    let server = site.address;
    for settings_text in [
        format!("{{oauth2: {{client_id: a, client_secret: b, token_url: 'http://{server}/'}}}}"),
        format!("{{proxy_url: 'http://{server}'}}"),
        format!("{{proxy_url: 'socks5://{server}'}}"),
    ] {
        let client = HttpClient::new(&settings(&settings_text), &public_only()).unwrap();
        let error = ask(&client, site.url("/")).await.unwrap_err();
        assert!(error.contains("may reach public addresses only"), "{settings_text}: {error}");
    }
    assert_eq!(site.accepted(), 0);
}
