//! Rulers that talk to a leader whose words a test decides.

use std::sync::atomic::{AtomicBool, Ordering};

use chassis::problems::ProblemKind;
use futures::FutureExt;
use futures::stream::{self, BoxStream, StreamExt};
use model::clock::ManualClock;
use model::records::{RecordMap, RecordRefusal};
use model::{FailureKind, RegionMap};
use promql::fragment::Fragment;
use proto::questions::{AskReply, AskRequest, Question};
use tokio::sync::mpsc::{self, Receiver};

use tokio::time::Instant;

use super::*;
use crate::client::name_clash::CLASH_TIME;
use crate::client::node::{IndexAnswer, IndexQuery, IngesterNode, NodeError, ReadScope};
use crate::client::records::RecordNews;
use crate::client::{AppendAck, CachedSteps, Destination, FragmentStream};
use crate::records::{RecordEvent, RecordSet, RecordWrite, Records};
use crate::{ClusterClient, RoutingTable, RoutingTableWatch};

/// What a test hears and says as the leader.
struct Conversation {
    requests: BoxStream<'static, pb::LeaseRequest>,
    replies: mpsc::Sender<Result<pb::LeaseReply, Status>>,
}

/// Hands the conversations of rulers to a test.
#[derive(Debug, Clone)]
struct Leader {
    conversations: mpsc::Sender<Conversation>,
    is_name_taken: Arc<AtomicBool>,
}

fn unused<T>() -> Result<T, NodeError> {
    Err(NodeError::Final(lost("no test asks for that")))
}

#[async_trait]
impl RecordsNode for Leader {
    async fn read(&self, _: &str) -> Result<RecordSet, NodeError> {
        unused()
    }

    async fn write(&self, _: RecordWrite) -> Result<Result<u64, RecordRefusal>, NodeError> {
        unused()
    }

    /// Sends one event with a new record, and ends the stream. The records below `large/` take five seconds to arrive.
    async fn follow(&self, prefix: &str, known: Option<u64>) -> Result<RecordNews, NodeError> {
        let revision = known.unwrap_or_default() + 1;
        let puts = vec![(format!("{prefix}{revision}"), Bytes::new())];
        let mut records = RecordMap::default();
        records.apply(revision, RecordWrite { puts, ..RecordWrite::default() }).unwrap();
        let event = records.news(prefix, known, revision).unwrap();
        let delay = Duration::from_secs(if prefix == "large/" { 5 } else { 0 });
        Ok(stream::once(tokio::time::sleep(delay).map(|()| Ok(event))).boxed())
    }

    async fn lease(
        &self,
        requests: BoxStream<'static, pb::LeaseRequest>,
    ) -> Result<BoxStream<'static, Result<pb::LeaseReply, Status>>, NodeError> {
        if self.is_name_taken.load(Ordering::Relaxed) {
            return Err(NodeError::Final(Failure::new(
                FailureKind::Execution,
                "err-varve-ruler-name-taken",
                "taken",
            )));
        }
        let (replies, mut said) = mpsc::channel(9);
        self.conversations.send(Conversation { requests, replies }).await.unwrap();
        Ok(stream::poll_fn(move |context| said.poll_recv(context)).boxed())
    }

    async fn ask(
        &self,
        request: AskRequest,
    ) -> Result<BoxStream<'static, Result<AskReply, Status>>, NodeError> {
        use proto::questions::answer::Outcome;
        let reply = |(name, outcome): (&str, Outcome)| {
            let answer = Some(Answer { id: 1, outcome: Some(outcome) });
            Ok(AskReply { name: name.to_owned(), answer })
        };
        let answers = [
            ("c", Outcome::Failure("it is starting".to_owned())),
            ("b", Outcome::Answer(request.question)),
        ];
        Ok(stream::iter(answers.map(reply)).boxed())
    }
}

#[async_trait]
impl IngesterNode for Leader {
    async fn append(&self, _: Destination, _: Bytes) -> Result<AppendAck, NodeError> {
        unused()
    }

    async fn run(
        &self,
        _: Fragment,
        _: Option<Vec<CachedSteps>>,
        _: ReadScope,
    ) -> Result<FragmentStream, NodeError> {
        unused()
    }

    async fn ask(&self, _: IndexQuery, _: ReadScope) -> Result<IndexAnswer, NodeError> {
        unused()
    }

    fn records(&self) -> Option<Arc<dyn RecordsNode>> {
        Some(Arc::new(self.clone()))
    }
}

impl Conversation {
    async fn hear(&mut self) -> pb::LeaseRequest {
        self.requests.next().await.unwrap()
    }

    async fn say(&mut self, reply: pb::LeaseReply) {
        self.replies.send(Ok(reply)).await.unwrap();
        // The ruler runs on the same thread.
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

fn start() -> (Arc<RulerMembership>, Receiver<Conversation>) {
    start_in(&Context::new(Arc::new(ManualClock::new(0))), Arc::default())
}

fn start_in(
    context: &Context,
    is_name_taken: Arc<AtomicBool>,
) -> (Arc<RulerMembership>, Receiver<Conversation>) {
    let (client, conversations) = connect(is_name_taken);
    (RulerMembership::start(&"a".into(), &client, context), conversations)
}

fn connect(is_name_taken: Arc<AtomicBool>) -> (RecordsClient, Receiver<Conversation>) {
    let (sender, conversations) = mpsc::channel(9);
    let leader = Leader { conversations: sender, is_name_taken };
    let routes = RoutingTable { regions: RegionMap::even(1, 1), partitions: Vec::new() };
    let routes = RoutingTableWatch::new(routes);
    (ClusterClient::of_one(routes, Arc::new(leader)).records(), conversations)
}

fn list(number: u64, terms: &[u64]) -> Option<pb::UnitList> {
    let unit = |term: &u64| pb::Unit { key: format!("unit/{term}"), term: *term };
    Some(pb::UnitList { number, units: terms.iter().map(unit).collect() })
}

#[tokio::test(start_paused = true)]
async fn a_lease_is_fresh_for_two_seconds_after_the_last_renewal_that_was_answered() {
    let (ruler, mut conversations) = start();
    let mut leader = conversations.recv().await.unwrap();
    let first = leader.hear().await;
    assert_eq!((first.number, first.known_list, &*first.name), (1, 0, "a"));
    assert!(!ruler.is_fresh());
    let sent = Instant::now();
    tokio::time::sleep(Duration::from_millis(300)).await;
    let units = list(1, &[7]);
    leader.say(pb::LeaseReply { number: 1, units, ..pb::LeaseReply::default() }).await;
    assert!(ruler.is_fresh());
    assert_eq!(**ruler.units().borrow(), Units::from([("unit/7".into(), 7)]));
    assert_eq!(leader.hear().await.known_list, 1, "the ruler says at once what it goes by");
    tokio::time::sleep_until(sent + FRESH_TIME - Duration::from_millis(10)).await;
    assert!(ruler.is_fresh());
    tokio::time::sleep_until(sent + FRESH_TIME).await;
    assert!(!ruler.is_fresh(), "the second renewal has no answer yet");
    assert_eq!(ruler.units().borrow().len(), 1, "whoever has them now is not known here");
}

#[tokio::test(start_paused = true)]
async fn a_lease_is_not_fresh_after_the_clock_is_set_until_the_leader_has_seen_the_new_time() {
    for set_ms in [-60_000, 60_000] {
        let clock = Arc::new(ManualClock::new(0));
        let context = Context::new(Arc::<ManualClock>::clone(&clock));
        let (ruler, mut conversations) = start_in(&context, Arc::default());
        let mut leader = conversations.recv().await.unwrap();
        assert_eq!(leader.hear().await.clock_ms, Some(0));
        clock.set(set_ms);
        leader.say(pb::LeaseReply { number: 1, ..pb::LeaseReply::default() }).await;
        assert!(!ruler.is_fresh());
        assert_eq!(leader.hear().await.clock_ms, Some(set_ms));
        let clock = ClockVerdict::Wrong.into();
        leader.say(pb::LeaseReply { number: 2, clock, ..pb::LeaseReply::default() }).await;
        assert!(ruler.is_fresh());
        assert_eq!(ruler.clock(), ClockVerdict::Wrong);
        context.tasks.drain(Duration::from_secs(5)).await.unwrap();
    }
}

/// How often a ruler with units of these terms renews its lease in five seconds. It has to stay fresh.
async fn renewals(terms: &[u64]) -> usize {
    let (ruler, mut conversations) = start();
    let mut leader = conversations.recv().await.unwrap();
    leader.hear().await;
    leader
        .say(pb::LeaseReply { number: 1, units: list(1, terms), ..pb::LeaseReply::default() })
        .await;
    let end = Instant::now() + Duration::from_millis(5_250);
    let mut requests = 0;
    while let Ok(pb::LeaseRequest { number, .. }) =
        tokio::time::timeout_at(end, leader.hear()).await
    {
        assert!(ruler.is_fresh());
        leader.say(pb::LeaseReply { number, ..pb::LeaseReply::default() }).await;
        requests += 1;
    }
    // The first one confirms the list.
    requests - 1
}

#[tokio::test(start_paused = true)]
async fn a_ruler_with_units_renews_twice_a_second() {
    assert_eq!(renewals(&[7]).await, 10);
}

#[tokio::test(start_paused = true)]
async fn a_ruler_without_units_renews_once_a_second() {
    assert_eq!(renewals(&[]).await, 5);
}

#[tokio::test(start_paused = true)]
async fn news_of_units_renew_nothing() {
    let (ruler, mut conversations) = start();
    let mut leader = conversations.recv().await.unwrap();
    leader.hear().await;
    leader.say(pb::LeaseReply { units: list(1, &[7, 8]), ..pb::LeaseReply::default() }).await;
    assert_eq!((ruler.units().borrow().len(), ruler.is_fresh()), (2, false));
    let second = leader.hear().await;
    assert_eq!((second.number, second.known_list), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn a_silent_leader_is_left_and_another_one_is_told_everything_anew() {
    let (ruler, mut conversations) = start();
    let mut first = conversations.recv().await.unwrap();
    first.hear().await;
    first
        .say(pb::LeaseReply { number: 1, units: list(5, &[7]), ..pb::LeaseReply::default() })
        .await;
    let mut second = conversations.recv().await.unwrap();
    let request = second.hear().await;
    assert_eq!((request.number, request.known_list), (1, 0));
    assert!(!ruler.is_fresh());
}

#[tokio::test(start_paused = true)]
async fn whoever_leaves_owns_nothing_from_then_on_and_waits_until_others_do() {
    let (ruler, mut conversations) = start();
    let mut leader = conversations.recv().await.unwrap();
    leader.hear().await;
    leader
        .say(pb::LeaseReply { number: 1, units: list(1, &[7]), ..pb::LeaseReply::default() })
        .await;
    let mut leaving = ruler.leave().boxed();
    assert_eq!((&mut leaving).now_or_never(), None);
    assert!(!ruler.is_fresh());
    while !leader.hear().await.leaves {}
    assert!(ruler.units().borrow().is_empty());
    let released = pb::LeaseReply { is_released: true, ..pb::LeaseReply::default() };
    leader.say(released).await;
    assert_eq!((&mut leaving).now_or_never(), Some(()));
}

#[tokio::test(start_paused = true)]
async fn a_name_that_stays_taken_is_a_problem_until_it_is_free() {
    let context = Context::new(Arc::new(ManualClock::new(0)));
    let is_name_taken = Arc::new(AtomicBool::new(true));
    let (_ruler, mut conversations) = start_in(&context, Arc::clone(&is_name_taken));
    let problem = || context.problems.current().remove(&ProblemKind::NameTaken);
    tokio::time::sleep(CLASH_TIME / 2).await;
    assert_eq!(problem(), None, "the lease from before a restart takes three seconds to expire");
    tokio::time::sleep(CLASH_TIME).await;
    assert!(problem().unwrap().contains("also named a,"));
    is_name_taken.store(false, Ordering::Relaxed);
    let mut leader = conversations.recv().await.unwrap();
    leader.say(pb::LeaseReply { number: 1, ..pb::LeaseReply::default() }).await;
    assert_eq!(problem(), None);
}

#[tokio::test(start_paused = true)]
async fn rulers_answer_each_other() {
    let (ruler, mut conversations) = start();
    ruler.answer_with(|question| async move { Ok([&*question, b"!"].concat().into()) }.boxed());
    let mut leader = conversations.recv().await.unwrap();
    leader.hear().await;
    let question = Some(Question { id: 3, question: "?".into() });
    leader.say(pb::LeaseReply { question, ..pb::LeaseReply::default() }).await;
    let outcome = Some(proto::questions::answer::Outcome::Answer("?!".into()));
    assert_eq!(leader.hear().await.answer, Some(Answer { id: 3, outcome }));
    let answers = ruler.ask("?".into()).await;
    let names: Vec<&str> = answers.iter().map(|(name, _)| &**name).collect();
    assert_eq!((names, &answers[0].1), (vec!["b", "c"], &Ok(Bytes::from("?"))));
    let failure = answers[1].1.as_ref().unwrap_err();
    assert_eq!(failure.message, "ruler c did not report its rules: it is starting");
}

#[tokio::test(start_paused = true)]
async fn all_records_are_reloaded_after_an_outage_but_not_after_a_leader_change() {
    let (client, _conversations) = connect(Arc::default());
    let mut events = client.follow("alert/");
    let mut reloads = Vec::new();
    for gap_s in [0, 3, 3, 6, 0] {
        tokio::time::advance(Duration::from_secs(gap_s)).await;
        reloads.push(matches!(events.next().await.unwrap(), RecordEvent::All(_)));
    }
    assert_eq!(reloads, [true, false, false, true, false]);
}

#[tokio::test(start_paused = true)]
async fn records_are_loaded_although_that_takes_longer_than_a_leader_may_be_silent() {
    let (client, _conversations) = connect(Arc::default());
    let mut events = client.follow("large/");
    let event = tokio::time::timeout(Duration::from_secs(15), events.next()).await;
    assert!(matches!(event, Ok(Some(RecordEvent::All(_)))), "{event:?}");
}
