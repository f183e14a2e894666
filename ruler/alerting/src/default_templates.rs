//! What notifications say unless the configuration says otherwise.
//!
//! The definitions have Alertmanager's names, since templates of users call or replace them, and what they give is equal to
//! what Alertmanager's give, so that nobody's filters for mail or chats have to change. Mail has a look of its own.

use crate::template::TemplateSet;

/// The files, with their names in errors. These differ from any that a user's file is likely to have.
const FILES: [(&str, &str); 2] = [
    ("built-in default.tmpl", include_str!("default_templates/default.tmpl")),
    ("built-in email.tmpl", include_str!("default_templates/email.tmpl")),
];

/// A set with the default definitions. The files of a configuration come after these.
///
/// # Panics
/// Never: a test parses them.
#[must_use]
pub fn define() -> TemplateSet {
    let mut templates = TemplateSet::notifications();
    for (name, text) in FILES {
        templates.define(name, text).expect("a test parses these files");
    }
    templates
}

#[cfg(test)]
mod tests;
