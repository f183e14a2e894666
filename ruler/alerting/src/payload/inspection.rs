//! Finds the templates that a receiver uses, defaults included, by building its messages for an example alert.

use std::collections::BTreeMap;

use super::{PayloadContext, Requests, mail};
use crate::config::receiver::{Integration, Receiver};
use crate::notification::Notification;
use crate::template::{Template, TemplateError, TemplateSet};

/// Parses all templates of a receiver.
pub(crate) fn templates_of(
    receiver: &Receiver,
    templates: &TemplateSet,
) -> Vec<Result<Template, TemplateError>> {
    templates.collect(|templates| {
        for (index, integration) in receiver.integrations.iter().enumerate() {
            let context = PayloadContext {
                templates,
                external_url: "",
                integration: &receiver.integration_key(index),
                kept: &BTreeMap::new(),
                access_token: None,
                read_secret: &|_| Ok("1".to_owned()),
            };
            // Some texts are only for firing alerts, some for resolved ones.
            for ends_at_ms in [None, Some(0)] {
                let notification = Notification::example(ends_at_ms);
                match integration {
                    Integration::Email(email) => _ = mail(email, &notification, &context),
                    _ => _ = Requests::new(integration, &notification, &context),
                }
            }
        }
    })
}
