//! Which alerts a request asks for.

use alerting::alert_matcher::AlertMatchers;
use alerting::config::receiver::Receiver;
use chassis::form::Form;
use model::{Labels, MatchOp, Matcher};

use super::answer::Refusal;

/// Texts that mean yes to Alertmanager. All others mean no.
const YES: [&str; 10] =
    ["true", "1", "yes", "ok", "y", "on", "selected", "checked", "t", "enabled"];

/// The parameters of `/alerts` and `/alerts/groups`.
#[derive(Debug)]
pub(super) struct AlertQuery {
    pub(super) filter: AlertMatchers,
    receiver: Option<Matcher>,
    receiver_matchers: AlertMatchers,
    pub(super) shown: ShownAlerts,
}

/// Which alerts are shown, whatever their labels are.
#[expect(clippy::struct_excessive_bools, reason = "each is a parameter of the API")]
#[derive(Debug, Clone, Copy)]
pub(super) struct ShownAlerts {
    pub(super) active: bool,
    pub(super) silenced: bool,
    pub(super) inhibited: bool,
    pub(super) muted: bool,
}

impl AlertQuery {
    /// Reads the parameters.
    ///
    /// # Errors
    /// For the first that makes no sense.
    pub(super) fn read(form: &Form) -> Result<Self, Refusal> {
        let receiver = match last(form, "receiver") {
            "" => None,
            expression => {
                let matcher = Matcher::new("receiver", MatchOp::Regex, expression);
                let refused = |error| format!("failed to parse receiver param: {error}");
                Some(matcher.map_err(|error| Refusal::senseless(refused(error)))?)
            }
        };
        Ok(Self {
            filter: matchers(form, "filter")?,
            receiver,
            receiver_matchers: matchers(form, "receiver_matchers")?,
            shown: ShownAlerts {
                active: yes(form, "active"),
                silenced: yes(form, "silenced"),
                inhibited: yes(form, "inhibited"),
                muted: yes(form, "muted"),
            },
        })
    }

    /// Whether the alerts of a receiver are asked for.
    pub(super) fn selects(&self, receiver: &Receiver) -> bool {
        self.receiver.as_ref().is_none_or(|matcher| matcher.matches(&receiver.name))
            && (self.receiver_matchers.is_empty()
                || self.receiver_matchers.matches(&receiver_labels(receiver)))
    }
}

/// A receiver's labels. One of them is its name.
pub(super) fn receiver_labels(receiver: &Receiver) -> Labels {
    let own = receiver.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    Labels::from_pairs(own.chain([("name", receiver.name.as_str())]))
}

/// Reads a parameter that has one matcher each time.
pub(super) fn matchers(form: &Form, name: &str) -> Result<AlertMatchers, Refusal> {
    let texts: Vec<_> = form.all(name).collect();
    AlertMatchers::read_filters(&texts).map_err(Refusal::senseless)
}

/// Reads a parameter that is a yes unless it says something else.
pub(super) fn yes(form: &Form, name: &str) -> bool {
    let text = last(form, name).to_lowercase();
    text.is_empty() || YES.contains(&text.as_str())
}

/// Of several values the last one counts.
fn last<'a>(form: &'a Form, name: &'a str) -> &'a str {
    form.all(name).last().unwrap_or_default()
}
