//! Samples for those who pass them on, instead of computing with them.

use model::Labels;

use super::{Fragment, Window};

/// Which stored samples are sent.
#[derive(Debug, Clone)]
pub enum StoredPart {
    /// Of each series the newest one.
    Newest,
    /// All of the series of a page.
    Page(SeriesPage),
}

/// The series between two places in the order of labels. Whoever wants more series than fit into
/// memory, in this order, asks for one page after the other.
#[derive(Debug, Clone, Default)]
pub struct SeriesPage {
    /// The last series of the page before; `None` for the first page.
    pub after: Option<Labels>,
    /// The last series of this page; `None` for the last page.
    pub until: Option<Labels>,
}

impl Fragment {
    /// Whether stored samples are sent with the time since when each has been counted.
    #[must_use]
    pub const fn sends_starts(&self) -> bool {
        matches!(self.window, Window::Stored { .. }) && self.selector.uses_starts
    }

    /// The page of series that is wanted, if not all are.
    #[must_use]
    pub const fn page(&self) -> Option<&SeriesPage> {
        match &self.window {
            Window::Stored { part: StoredPart::Page(page), .. } => Some(page),
            _ => None,
        }
    }
}

impl SeriesPage {
    /// Whether a series belongs here. `labels` are sorted by name.
    pub fn contains<'a>(
        &'a self,
        labels: impl Iterator<Item = (&'a str, &'a str)> + Clone,
    ) -> bool {
        let order = |place: &'a Labels| labels.clone().cmp(place);
        self.after.as_ref().is_none_or(|after| order(after).is_gt())
            && self.until.as_ref().is_none_or(|until| order(until).is_le())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_series_is_on_one_page() {
        let labels = |text: &str| Labels::from_pairs([("a", text)]);
        let series = ["0", "1", "10", "2", "3"].map(labels);
        let place = |text| Some(labels(text));
        let pages = [(None, place("1")), (place("1"), place("2")), (place("2"), None)];
        let on = pages.map(|(after, until)| {
            let page = SeriesPage { after, until };
            series.each_ref().map(|labels| page.contains(labels.iter()))
        });
        let expected = [
            [true, true, false, false, false],
            [false, false, true, true, false],
            [false, false, false, false, true],
        ];
        assert_eq!(on, expected);
        assert!(SeriesPage::default().contains(Labels::empty().iter()));
    }
}
