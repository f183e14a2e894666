//! What receivers were last told of each group: what the records say, and what this process has told them since.
//!
//! A message counts from the moment when it has arrived, whether that is written by then or not. So an outage of the records
//! repeats no message, as long as the same process goes on.

use std::collections::HashMap;
use std::sync::Arc;

use alerting::notice::NotificationLogEntry;

/// Notices by the keys of their records.
#[derive(Debug, Default)]
pub(super) struct NoticeLog(HashMap<Arc<str>, LoggedNotice>);

#[derive(Debug, Default)]
struct LoggedNotice {
    written: Option<NotificationLogEntry>,
    /// That of this process, until it comes back as a record.
    own: Option<OwnNotice>,
}

#[derive(Debug)]
struct OwnNotice {
    notice: NotificationLogEntry,
    /// Nobody is writing it.
    is_unwritten: bool,
}

impl NoticeLog {
    pub(super) fn get(&self, key: &str) -> Option<&NotificationLogEntry> {
        let logged = self.0.get(key)?;
        logged.own.as_ref().map(|own| &own.notice).or(logged.written.as_ref())
    }

    /// Takes over what a record says.
    pub(super) fn put(&mut self, key: &Arc<str>, notice: NotificationLogEntry) {
        let logged = self.0.entry(Arc::clone(key)).or_default();
        logged.own.take_if(|own| own.notice.at_ms <= notice.at_ms);
        logged.written = Some(notice);
    }

    /// A record has gone.
    pub(super) fn remove(&mut self, key: &str) {
        if let Some(logged) = self.0.get_mut(key) {
            logged.written = None;
            if logged.own.is_none() {
                self.0.remove(key);
            }
        }
    }

    /// An integration has been told just now. Whoever calls this writes it.
    pub(super) fn tell(&mut self, key: &Arc<str>, notice: NotificationLogEntry) {
        let own = OwnNotice { notice, is_unwritten: false };
        self.0.entry(Arc::clone(key)).or_default().own = Some(own);
    }

    /// What was told could not be written.
    pub(super) fn keep(&mut self, key: &str) {
        if let Some(own) = self.0.get_mut(key).and_then(|logged| logged.own.as_mut()) {
            own.is_unwritten = true;
        }
    }

    /// What was told and could not be written. Whoever calls this tries again.
    pub(super) fn take_unwritten(&mut self) -> Vec<(Arc<str>, NotificationLogEntry)> {
        let unwritten = self.0.iter_mut().filter_map(|(key, logged)| {
            let own = logged.own.as_mut()?;
            let is_unwritten = std::mem::take(&mut own.is_unwritten);
            is_unwritten.then(|| (Arc::clone(key), own.notice.clone()))
        });
        unwritten.collect()
    }

    /// What the records say.
    pub(super) fn written(&self) -> impl Iterator<Item = (&Arc<str>, &NotificationLogEntry)> {
        self.0.iter().filter_map(|(key, logged)| Some((key, logged.written.as_ref()?)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn notice(at_ms: i64) -> NotificationLogEntry {
        NotificationLogEntry {
            at_ms,
            number: 1,
            firing: BTreeMap::new(),
            resolved: BTreeMap::new(),
            kept: BTreeMap::new(),
            expires_at_ms: i64::MAX,
        }
    }

    #[test]
    fn what_was_told_last_counts_whether_it_is_written_or_not() {
        let (key, mut log) = (Arc::from("notice/a"), NoticeLog::default());
        let told_ms = |log: &NoticeLog| log.get("notice/a").map(|notice| notice.at_ms);
        log.put(&key, notice(1));
        log.tell(&key, notice(2));
        assert_eq!(told_ms(&log), Some(2));
        assert_eq!(log.take_unwritten(), [], "it is being written");
        log.keep(&key);
        assert_eq!(log.take_unwritten(), [(Arc::clone(&key), notice(2))]);
        // An older record comes late.
        log.put(&key, notice(1));
        assert_eq!(told_ms(&log), Some(2));
        log.put(&key, notice(2));
        log.remove(&key);
        assert_eq!(told_ms(&log), None);
    }

    #[test]
    fn what_another_ruler_has_told_since_counts_instead() {
        let (key, mut log) = (Arc::from("notice/a"), NoticeLog::default());
        log.tell(&key, notice(2));
        log.keep(&key);
        log.put(&key, notice(3));
        assert_eq!(log.take_unwritten(), []);
        assert_eq!(log.get(&key), Some(&notice(3)));
    }
}
