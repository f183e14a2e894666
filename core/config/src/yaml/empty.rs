//! What an empty value means, where that depends on the Go type of upstream's field.
//!
//! Usually a key without a value is the same as no key, and an empty item in a list of sections is an error.

/// Keys whose empty value is `false` or `""` instead of the default, because Go overwrites the default with the zero value.
/// Keys whose zero value cannot work, such as `scheme` or `message`, are left out and keep their default.
pub(super) const ZEROED_KEYS: &[&str] = &[
    // prometheus.yml
    "allow_stale",
    "enable_compression",
    "enable_http2",
    "filter_external_labels",
    "follow_redirects",
    "honor_timestamps",
    "match_first_network",
    "metrics_path",
    "send",
    "tag_separator",
    // alertmanager.yml
    "callback_id",
    "client_url",
    "color",
    "emoji",
    "entity_display_name",
    "fallback",
    "footer",
    "html",
    "icon_emoji",
    "icon_url",
    "monitoring_tool",
    "parse_mode",
    "pretext",
    "send_resolved",
    "smtp_require_tls",
    "state_message",
    "text",
    "title",
    "title_link",
];

/// Lists in which an empty item is a section without keys.
pub(super) const LISTS_WITH_EMPTY_SECTIONS: &[&str] = &[
    "images",
    "inhibit_rules",
    "links",
    "opsgenie_configs",
    "rocketchat_configs",
    "slack_configs",
    "time_intervals",
    "wechat_configs",
];

/// Lists in which an empty item has no effect.
pub(super) const LISTS_THAT_SKIP_EMPTY_ITEMS: &[&str] =
    &["clusters", "contexts", "receivers", "users"];
