//! Another process has the name of this one, so the leader refuses its gateway or its ruler.

use std::time::Duration;

use chassis::problems::{ProblemHandle, ProblemKind, Problems};

/// After a quick restart, the name still belongs to the previous process. Only a clash that lasts is a mistake.
pub(super) const CLASH_TIME: Duration = Duration::from_secs(8);

/// The handle with which one role reports that the leader refuses its name.
pub(super) fn handle(problems: &Problems) -> ProblemHandle {
    problems.handle(ProblemKind::NameTaken).with_grace(CLASH_TIME)
}

/// Reports a refusal of `name`. Returns whether the clash lasts.
pub(super) fn report(clash: &ProblemHandle, name: &str) -> bool {
    clash.report(Some(format!(
        "another process is also named {name}, and only one of them can scrape or evaluate rules; give each a unique \
         host name, or a unique port in --web.listen-address"
    )));
    clash.is_set()
}
