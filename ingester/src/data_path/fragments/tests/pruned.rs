//! A read of the partitions that can have its series finds what a read of all partitions finds.

use std::collections::BTreeMap;

use async_trait::async_trait;
use bytes::Bytes;
use cluster::client::node::{IndexAnswer, IndexQuery, IngesterNode, NodeError, ReadScope};
use cluster::client::{IngesterReader, SeriesRequest};
use cluster::{
    AppendAck, ClusterClient, Destination, PartitionRoute, RoutingTable, RoutingTableWatch,
};
use head::testing::labels;
use model::shard::position_of;
use model::{Cut, Key, Labels, PartitionId, RegionMap};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::{ProptestConfig, Strategy, any, prop_assert_eq, proptest};
use proptest::sample::select;

use super::*;

const NAMES: [&str; 7] =
    ["up", "rpc", "rpc_bucket", "rpc_count", "node_load1", "node_load5", "kube_pod_info"];
const PATTERNS: [&str; 6] =
    ["up|rpc_count", "node_load(1|5)", "rpc.*", "(?i)UP", "node_load.|up", "kube_pod_info|"];

/// A node with a head for each partition.
#[derive(Debug)]
struct HeadsNode(BTreeMap<PartitionId, Arc<Head>>);

impl HeadsNode {
    fn heads(&self, scope: &ReadScope) -> Vec<Arc<Head>> {
        scope.partitions.iter().map(|id| Arc::clone(&self.0[id])).collect()
    }
}

#[async_trait]
impl IngesterNode for HeadsNode {
    async fn append(&self, _: Destination, _: Bytes) -> Result<AppendAck, NodeError> {
        Ok(AppendAck::default())
    }

    async fn run(
        &self,
        fragment: Fragment,
        known: Option<Vec<CachedSteps>>,
        scope: ReadScope,
    ) -> Result<FragmentStream, NodeError> {
        Ok(run(self.heads(&scope), fragment, known, limits()))
    }

    async fn ask(&self, question: IndexQuery, scope: ReadScope) -> Result<IndexAnswer, NodeError> {
        let series = head::select::series(&self.heads(&scope), &question.request, usize::MAX);
        Ok(IndexAnswer { series: series.unwrap(), ..IndexAnswer::default() })
    }
}

/// Before the key of a name, after it, or by slots.
fn cut() -> impl Strategy<Value = Cut> {
    let key = |(name, after): (&str, u64)| Key(Key::of(&TenantId::anonymous(), name).0 + after);
    option::weighted(0.8, (select(&NAMES[..]), 0..2_u64).prop_map(key))
        .prop_map(|key| key.map_or(Cut::Slots, Cut::Key))
}

fn selector() -> impl Strategy<Value = Vec<Matcher>> {
    let values = [&NAMES[..], &PATTERNS[..]].concat();
    let matcher = (select(&MatchOp::ALL[..]), select(values))
        .prop_map(|(op, value)| Matcher::new("__name__", op, value).unwrap());
    vec(matcher, 0..3).prop_map(|mut matchers| {
        matchers.push(Matcher::equal("job", "a"));
        matchers
    })
}

/// The owners for reads after `cuts`, and the owners for writes before the last cut that had an effect.
fn owners(cuts: &[(u32, Cut)]) -> [RegionMap; 2] {
    let mut regions = RegionMap::even(1, 2).regions().clone();
    let mut before = regions.clone();
    for (id, cut) in cuts {
        let count = u32::try_from(regions.len()).unwrap();
        let id = PartitionId(id % count);
        if let Some((lower, upper)) = regions[&id].split(*cut) {
            before.clone_from(&regions);
            regions.extend([(id, lower), (PartitionId(count), upper)]);
        }
    }
    [regions, before].map(|regions| RegionMap::new(1, regions).unwrap())
}

fn filled(owners: &RegionMap) -> HeadsNode {
    let mut heads: BTreeMap<_, _> =
        owners.regions().keys().map(|id| (*id, TestHead::new())).collect();
    for (name, instance) in NAMES.into_iter().flat_map(|name| ["a", "b", "c"].map(|it| (name, it)))
    {
        let series = labels(&[("__name__", name), ("instance", instance), ("job", "a")]);
        let owner = owners.owner(position_of(&TenantId::anonymous(), series.iter()));
        heads.get_mut(&owner).unwrap().write(&[(series, BASE_MS + 590_000, 1)]);
    }
    HeadsNode(heads.into_iter().map(|(id, it)| (id, it.head)).collect())
}

async fn rostered(messages: FragmentStream) -> Vec<Labels> {
    let mut series = Vec::new();
    for message in messages.try_collect::<Vec<_>>().await.unwrap() {
        if let FragmentMessage::Roster { roster, .. } = message {
            series.extend_from_slice(&roster.series);
        }
    }
    series.sort_unstable();
    series
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn pruned_equals_unpruned(
        cuts in vec((any::<u32>(), cut()), 0..12),
        is_split_ending in any::<bool>(),
        matcher_sets in vec(selector(), 1..3),
    ) {
        let [for_reads, for_writes] = owners(&cuts);
        let node = Arc::new(filled(&for_reads));
        let all: Vec<_> = node.0.values().cloned().collect();
        let partitions = node.0.keys().map(|id| PartitionRoute { id: *id, generation: 1 }).collect();
        // While a split ends, the new partition has its series, and the old one still has the region.
        let regions = if is_split_ending { for_writes } else { for_reads };
        let routes = RoutingTableWatch::new(RoutingTable { regions, partitions });
        let client = ClusterClient::of_one(routes, node);
        let selector = Selector::new(matcher_sets[0].clone());
        let fragment = Fragment { selector, ..fragment(NEWEST, None) };
        let (tenant, range) = (TenantId::anonymous(), TimeRange::ALL);
        let request = SeriesRequest { tenant, matcher_sets, range, limit: 0 };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let (pruned, unpruned) = runtime.block_on(async {
            let listed = head::select::series(&all, &request, usize::MAX).unwrap();
            let scanned = rostered(run(all, fragment.clone(), None, limits())).await;
            let messages = client.run(fragment).await.unwrap();
            ([rostered(messages).await, client.series(request).await.unwrap()], [scanned, listed])
        });
        prop_assert_eq!(pruned, unpruned);
    }
}
