//! The rulers that are there, and which of them owns which unit. Pure: the time is passed in.
//!
//! | | what becomes of its units |
//! |---|---|
//! | a ruler says nothing for three seconds | others get them at once: it has stopped a second ago |
//! | one leaves in order | others get them at once |
//! | one comes | it gets its share. Whoever has that is first told to let go, and says that it has |
//! | one is unfit, or has a wrong clock | they go to the others in the same way, unless no ruler is fit: see [`Requirement`] |
//!
//! A ruler is told what it owns before its lease is renewed, and a unit that changes hands is **withheld** meanwhile: nobody is
//! told that he owns it. So at no moment two rulers with fresh leases own a unit.
//!
//! A new leader knows nobody. Until all have had the time to come back, it takes everybody for living who owns anything.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::Rendezvous;
use cluster::client::records::LEASE_TIME;
use cluster::clock::ClockVerdict;
use tokio::time::Instant;

use super::units::{Assignment, Owner, Ownership, UnitTable};

/// Units with their terms.
pub(super) type Units = BTreeMap<Arc<str>, u64>;

/// What a ruler says of itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RulerSign {
    pub(super) name: Arc<str>,
    /// Differs with each start of the process.
    pub(super) run: u64,
    /// The newest list of units by which it works.
    pub(super) known_list: u64,
    /// It has stopped its work.
    pub(super) leaves: bool,
    /// It is sick, or cannot reach the partitions.
    pub(super) is_unfit: bool,
    pub(super) clock: ClockVerdict,
}

/// What a ruler is to work on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct WorkList {
    /// Never given twice: a ruler says by it which list it knows.
    pub(super) number: u64,
    pub(super) units: Arc<Units>,
}

/// Another process with this name still has a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NameTaken;

/// The rulers that have said something since this node came to lead.
#[derive(Debug)]
pub(super) struct Leases {
    begun: Instant,
    /// How long rulers may take to find this node.
    return_time: Duration,
    /// The end of the wait for a fit ruler, or `None` after it.
    fit_deadline: Option<Instant>,
    rulers: BTreeMap<Arc<str>, Ruler>,
    /// Units that their owners are to let go, with the terms of these.
    withheld: Units,
    /// The number of the last list of units that was made. Never given twice.
    last_list: u64,
}

/// The condition that a ruler must meet to get units.
#[derive(Debug, Clone, Copy)]
enum Requirement {
    /// The ruler must be fit. This condition applies while any ruler is fit.
    Fit,
    /// The ruler's clock must not be wrong, because a fit ruler may still return. After an election or a stall of this
    /// node, any ruler can return first, and an evaluation at a wrong time would resolve alerts.
    Clock,
    /// Any ruler that is not leaving qualifies: pages from an unfit ruler are better than none.
    Nothing,
}

/// A ruler by its last word.
#[derive(Debug)]
struct Ruler {
    sign: RulerSign,
    heard: Instant,
    list: WorkList,
}

impl Leases {
    /// Nobody is known yet. The numbers of lists go on after `last_list`.
    pub(super) fn new(now: Instant, return_time: Duration, last_list: u64) -> Self {
        let (rulers, withheld) = (BTreeMap::new(), BTreeMap::new());
        Self { begun: now, return_time, fit_deadline: None, rulers, withheld, last_list }
    }

    /// A ruler was there at `heard`. Tells whether the plan may be another one now.
    ///
    /// # Errors
    /// When its name belongs to somebody else.
    pub(super) fn hear(
        &mut self,
        sign: RulerSign,
        heard: Instant,
        table: &UnitTable,
    ) -> Result<bool, NameTaken> {
        self.expire(heard);
        if let Some(known) = self.rulers.get_mut(&sign.name) {
            if known.sign.run == sign.run {
                let is_news = known.sign != sign;
                (known.sign, known.heard) = (sign, heard.max(known.heard));
                if is_news {
                    self.refresh(table);
                }
                return Ok(is_news);
            }
            if !known.sign.leaves {
                return Err(NameTaken);
            }
        }
        self.last_list += 1;
        let name = Arc::clone(&sign.name);
        let list = WorkList { number: self.last_list, units: Arc::default() };
        self.rulers.insert(name, Ruler { sign, heard, list });
        self.refresh(table);
        Ok(true)
    }

    /// Forgets the rulers whose leases have ended, and restarts or ends the wait for a fit one.
    fn expire(&mut self, now: Instant) {
        let was_any_fit = self.is_any_fit();
        self.rulers.retain(|_, ruler| now.saturating_duration_since(ruler.heard) < LEASE_TIME);
        // The wait runs only while this node hears rulers and none is fit. If it hears none, it may be cut off itself.
        if was_any_fit || self.rulers.is_empty() {
            self.fit_deadline = Some(now + self.return_time);
        }
        self.fit_deadline = self.fit_deadline.filter(|deadline| now < *deadline);
    }

    /// What a ruler is to work on, if that has changed since the list of this number.
    pub(super) fn list_since(&self, name: &str, run: u64, known: u64) -> Option<WorkList> {
        let ruler = self.rulers.get(name).filter(|ruler| ruler.sign.run == run)?;
        (ruler.list.number > known).then(|| ruler.list.clone())
    }

    /// Whether a ruler that leaves may stop: others have its units, or there is nobody who could.
    pub(super) fn is_released(&self, name: &str, table: &UnitTable) -> bool {
        let Some(ruler) = self.rulers.get(name).filter(|ruler| ruler.sign.leaves) else {
            return false;
        };
        let owns = |ownership: &Ownership| ruler.is(&ownership.owner);
        let is_taken_over = !table.units().any(|(_, owner)| owner.is_some_and(owns));
        is_taken_over || self.rulers.values().all(|other| other.sign.leaves)
    }

    /// The units that get another owner now. The others that should are withheld, until their owners have let go.
    pub(super) fn plan(&mut self, table: &UnitTable, now: Instant) -> Vec<Assignment> {
        self.expire(now);
        let candidates = self.candidates(table, now);
        let mut assignments = Vec::new();
        for (unit, ownership) in table.units() {
            // One that is not back yet is waited for.
            let wanted = candidates.owner(unit).and_then(|name| self.rulers.get(name));
            let Some(wanted) = wanted else { continue };
            match ownership {
                Some(ownership) if wanted.is(&ownership.owner) => {
                    self.withheld.remove(unit);
                    continue;
                }
                Some(ownership) => drop(self.withheld.insert(Arc::clone(unit), ownership.term)),
                None => {}
            }
            let to = Owner { ruler: wanted.sign.name.to_string(), run: wanted.sign.run };
            assignments.push((Assignment { unit: Arc::clone(unit), to }, ownership));
        }
        self.refresh(table);
        let may_work = |unit: &str, owner: &Owner| match self.rulers.get(&*owner.ruler) {
            Some(ruler) if ruler.is(owner) => ruler.may_work_on(unit),
            _ => self.waits_for_absent(now),
        };
        assignments.retain(|(Assignment { unit, .. }, ownership)| {
            ownership.is_none_or(|ownership| !may_work(unit, &ownership.owner))
        });
        assignments.into_iter().map(|(assignment, _)| assignment).collect()
    }

    /// The rulers that share the units: those that may work, and owners that may still return. Empty while no ruler may work.
    fn candidates(&self, table: &UnitTable, now: Instant) -> Rendezvous {
        let requirement = self.requirement();
        let working = self.rulers.values().filter(|ruler| ruler.may_work(requirement));
        let mut names: Vec<Arc<str>> = working.map(|ruler| Arc::clone(&ruler.sign.name)).collect();
        if names.is_empty() {
            return Rendezvous::default();
        }
        if self.waits_for_absent(now) {
            let owners = table.units().filter_map(|(_, ownership)| Some(&*ownership?.owner.ruler));
            names.extend(owners.filter(|name| !self.rulers.contains_key(*name)).map(Arc::from));
            names.sort_unstable();
            names.dedup();
        }
        names.into_iter().collect()
    }

    fn requirement(&self) -> Requirement {
        if self.is_any_fit() {
            Requirement::Fit
        } else if self.fit_deadline.is_some() {
            Requirement::Clock
        } else {
            Requirement::Nothing
        }
    }

    fn is_any_fit(&self) -> bool {
        self.rulers.values().any(Ruler::is_fit)
    }

    fn waits_for_absent(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.begun) < self.return_time
    }

    /// Makes the lists of units anew, by which rulers work.
    pub(super) fn refresh(&mut self, table: &UnitTable) {
        self.withheld.retain(|unit, term| table.term(unit) == Some(*term));
        let mut lists: BTreeMap<&str, Units> = BTreeMap::new();
        for (unit, ownership) in table.units() {
            let Some(Ownership { owner, term }) = ownership else { continue };
            if !self.withheld.contains_key(unit) {
                lists.entry(&owner.ruler).or_default().insert(Arc::clone(unit), *term);
            }
        }
        let requirement = self.requirement();
        for (name, ruler) in &mut self.rulers {
            let mut units = lists.remove(&**name).unwrap_or_default();
            // Some may still be listed for another process of that name.
            let is_own = |unit: &Arc<str>| table.owner(unit).is_some_and(|owner| ruler.is(owner));
            units.retain(|unit, _| ruler.may_work(requirement) && is_own(unit));
            if units != *ruler.list.units {
                self.last_list += 1;
                ruler.list = WorkList { number: self.last_list, units: Arc::new(units) };
            }
        }
    }

    /// The number of the last list of units that was made.
    pub(super) const fn last_list(&self) -> u64 {
        self.last_list
    }

    /// The rulers that are there, with the number of their units.
    pub(super) fn all(&self) -> impl Iterator<Item = (&Arc<str>, usize)> {
        let staying = self.rulers.values().filter(|ruler| !ruler.sign.leaves);
        staying.map(|ruler| (&ruler.sign.name, ruler.list.units.len()))
    }
}

impl Ruler {
    /// Whether it is the process that owns something.
    fn is(&self, owner: &Owner) -> bool {
        *owner.ruler == *self.sign.name && owner.run == self.sign.run
    }

    fn is_fit(&self) -> bool {
        !self.sign.leaves && !self.sign.is_unfit && self.sign.clock != ClockVerdict::Wrong
    }

    /// Whether the ruler may have units.
    fn may_work(&self, requirement: Requirement) -> bool {
        match requirement {
            Requirement::Fit => self.is_fit(),
            Requirement::Clock => !self.sign.leaves && self.sign.clock != ClockVerdict::Wrong,
            Requirement::Nothing => !self.sign.leaves,
        }
    }

    /// Whether it has not said yet that it goes by a list without the unit.
    fn may_work_on(&self, unit: &str) -> bool {
        let WorkList { number, units } = &self.list;
        !self.sign.leaves && (units.contains_key(unit) || self.sign.known_list < *number)
    }
}

#[cfg(test)]
mod tests;
