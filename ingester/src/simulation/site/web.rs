//! The HTTP server of a simulated node.

use std::time::Duration;

use chassis::server;

use super::WEB_PORT;

pub(super) fn config() -> server::Config {
    server::Config {
        web_enable_admin_api: false,
        web_listen_address: ([0, 0, 0, 0], WEB_PORT).into(),
        web_config_file: None,
        web_logins_file: None,
        web_max_connections: 512,
        web_read_timeout: Duration::from_secs(300),
        web_cors_origin: ".*".parse().unwrap(),
        web_external_url: None,
        web_route_prefix: None,
        web_enable_lifecycle: false,
        web_enable_pprof: false,
    }
}
