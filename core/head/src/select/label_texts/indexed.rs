//! Label names and values without matchers: the index has the texts, and one series in range proves each of them.

use promql::op::OpError;

use super::{INSERT_LOOKS, Texts, UnreadPages, has_samples, needs_thread};
use crate::dirty_pages::PAGE_LEN;
use crate::head::Head;
use crate::index::postings::Postings;
use crate::index::{PairId, TenantNumber};
use crate::select::evicted::EvictedSelection;
use crate::select::matching::COPIED_PER_LOOK;
use crate::select::steps::{PairWalk, REPORTED_ITEMS, SERIES_UNDER_LOCK, SteppedRead};
use crate::state::State;

/// The total cost of a value: it is inserted once, and looked up in a few heads.
const VALUE_LOOKS: u64 = INSERT_LOOKS + 5;

/// The series of a pair, and its evicted pages, that are checked in place. Longer lists are copied, and checked in steps.
const CHECKED_IN_PLACE: usize = 7;

/// A pair whose first series and pages do not prove its text.
struct UndecidedPair {
    text: String,
    series: Postings,
    pages: Postings,
}

impl Texts<'_> {
    /// Adds all names, or all values of the label, that series in memory prove.
    pub(super) fn add_indexed<'a>(
        &mut self,
        head: &'a Head,
        read: &mut SteppedRead<'_>,
    ) -> Result<Option<UnreadPages<'a>>, OpError> {
        let Some(wanted) = self.begin(read.state()) else { return Ok(None) };
        self.unread.clear();
        let index = &read.state().index;
        if let Some((label, name)) = self.label.zip(wanted.name) {
            // If it gave up later, a worker would repeat the work.
            let new_values = index.pairs_of(name).len().saturating_sub(self.found.len());
            if self.looks_left.is_some_and(|left| new_values as u64 * VALUE_LOOKS > left) {
                return Err(needs_thread());
            }
            self.found.reserve(new_values.min(SERIES_UNDER_LOCK));
            self.add_label(read, wanted.tenant, label)?;
        } else {
            self.look(index.names(wanted.tenant).count() as u64)?;
            let names = index.names(wanted.tenant).map(|name| index.name_text(name));
            let missing = names.filter(|name| !self.found.contains(*name)).map(str::to_owned);
            for name in missing.collect::<Vec<String>>() {
                let of_earlier_names = std::mem::take(&mut self.unread);
                self.add_label(read, wanted.tenant, &name)?;
                let of_name = std::mem::replace(&mut self.unread, of_earlier_names);
                if !self.found.contains(&name) {
                    read.visit_each(of_name.into_iter(), |_, it| _ = self.unread.insert(it))?;
                }
            }
        }
        if self.unread.is_empty() {
            return Ok(None);
        }
        let pages = self.add_loaded_pages(head, read)?;
        // The label may have another number by now.
        Ok(self.begin(read.state()).map(|wanted| UnreadPages { pages, wanted }))
    }

    /// Adds the values of `name`; or if names are wanted, that name.
    fn add_label(
        &mut self,
        read: &mut SteppedRead<'_>,
        tenant: TenantNumber,
        name: &str,
    ) -> Result<(), OpError> {
        let mut walk = PairWalk::new(tenant, name);
        let is_done = |texts: &Self| texts.label.is_none() && texts.found.contains(name);
        while !is_done(self)
            && let Some(pairs) = walk.next(&read.state().index)
        {
            let state = read.state();
            let mut undecided = Vec::new();
            let mut work = 0;
            for pair in pairs {
                let text = if self.label.is_some() { state.index.value(*pair) } else { name };
                work += self.add_pair(state, text, *pair, &mut undecided)?;
                if is_done(self) {
                    break;
                }
            }
            read.report_and(work, || self.make_room())?;
            undecided.into_iter().try_for_each(|pair| self.add_undecided(read, &pair))?;
        }
        Ok(())
    }

    /// Adds `text` if the first series or pages of `pair` prove it. Returns the work that this took.
    fn add_pair(
        &mut self,
        state: &State,
        text: &str,
        pair: PairId,
        undecided: &mut Vec<UndecidedPair>,
    ) -> Result<usize, OpError> {
        self.look(1)?;
        if self.found.contains(text) {
            return Ok(1);
        }
        let series = state.index.postings(pair);
        let none = Postings::default();
        let may_overlap = state.evicted.may_overlap(self.range);
        let pages = if may_overlap { state.index.evicted_pages(pair) } else { &none };
        let mut work = 1;
        let mut unread = Vec::new();
        // The newest series first: the others may have ended long ago.
        let mut first_series =
            series.last().into_iter().chain(series.iter().take(CHECKED_IN_PLACE));
        let is_proven = first_series.any(|series| {
            work += 1;
            self.series_proves(state, series, &mut unread)
        }) || pages.iter().take(CHECKED_IN_PLACE).any(|number| {
            work += 1;
            state.evicted.page(number).is_some() && self.page_proves(state, number, &mut unread)
        });
        let is_long = !is_proven && series.len().max(pages.len()) as usize > CHECKED_IN_PLACE;
        if is_long {
            work += (series.len() + pages.len()) as usize / COPIED_PER_LOOK;
        }
        self.look(work as u64 - 1)?;
        if is_proven {
            self.insert(text)?;
        } else if is_long {
            let text = text.to_owned();
            undecided.push(UndecidedPair { text, series: series.clone(), pages: pages.clone() });
        } else {
            self.unread.extend(unread);
        }
        Ok(work)
    }

    fn add_undecided(
        &mut self,
        read: &mut SteppedRead<'_>,
        UndecidedPair { text, series, pages }: &UndecidedPair,
    ) -> Result<(), OpError> {
        let mut unread = Vec::new();
        if self.found.contains(text) {
            return Ok(());
        }
        if self.any_proves(read, series, |texts, state, it| {
            texts.series_proves(state, it, &mut unread)
        })? || self
            .any_proves(read, pages, |texts, state, it| texts.page_proves(state, it, &mut unread))?
        {
            return self.insert(text);
        }
        Ok(read.visit_each(unread.into_iter(), |_, number| _ = self.unread.insert(number))?)
    }

    fn any_proves(
        &mut self,
        read: &mut SteppedRead<'_>,
        list: &Postings,
        mut proves: impl FnMut(&Self, &State, u32) -> bool,
    ) -> Result<bool, OpError> {
        let mut numbers = list.iter();
        let mut left = list.len() as usize;
        while left > 0 {
            let count = left.min(REPORTED_ITEMS);
            left -= count;
            let is_proven = numbers.by_ref().take(count).any(|it| proves(self, read.state(), it));
            self.look(count as u64)?;
            read.report_and(count, || self.make_room())?;
            if is_proven {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a series that was in memory is in range. If it has been evicted since, its page is added to `unread`.
    fn series_proves(&self, state: &State, series: u32, unread: &mut Vec<u32>) -> bool {
        if has_samples(state, series, self.range) {
            return !self.hidden.contains(series);
        }
        unread.extend(state.evicted.find(series).map(|_| series / PAGE_LEN));
        false
    }

    /// Whether all series of a page that was evicted are in range. If some may be, it is added to `unread`.
    fn page_proves(&self, state: &State, number: u32, unread: &mut Vec<u32>) -> bool {
        let page = state.evicted.page(number);
        if page.is_some_and(|page| page.is_all_in(self.range)) && !self.hidden.is_in_page(number) {
            return true;
        }
        unread.extend(page.is_none_or(|page| page.overlaps(self.range)).then_some(number));
        false
    }

    /// Adds the texts of the unread pages that are in memory by now, and returns the others.
    fn add_loaded_pages<'a>(
        &mut self,
        head: &'a Head,
        read: &mut SteppedRead<'_>,
    ) -> Result<EvictedSelection<'a>, OpError> {
        let mut evicted = EvictedSelection::of_pages(head, read.state(), [], self.range);
        for number in std::mem::take(&mut self.unread) {
            let state = read.state();
            let mut work = 1;
            if let Some(page) = state.evicted.page(number) {
                evicted.add_page(page);
            } else if let Some(page) = state.pages.page(number) {
                let Some(mut wanted) = self.begin(state) else { continue };
                let range = self.range;
                for (series, at) in page.refs(number).filter(|it| has_samples(state, it.0, range)) {
                    self.add_unless_hidden(state, series, page.pairs(at), &mut wanted)?;
                }
                work += page.len() as usize;
            }
            self.look(work as u64)?;
            read.report_and(work, || self.make_room())?;
        }
        Ok(evicted)
    }
}
