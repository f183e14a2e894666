//! Who writes the first retention record of an archive.

use archive::testing::TestStore;
use chassis::Context;

use super::claim;
use crate::{EarlierRetention, RetentionSettings, StoredRetention};

#[tokio::test]
async fn a_standalone_compactor_does_not_shorten_what_the_ingesters_have_kept() {
    let (store, year_ms) = (TestStore::default(), 365 * 86_400_000);
    claim(&store).await;
    let store = store.open();
    let [compactor, ingester] = [(); 2]
        .map(|()| StoredRetention::start(Some(RetentionSettings::default()), &Context::system()));
    compactor.leave_first_record();
    ingester.set_earlier(EarlierRetention {
        age_ms: year_ms,
        bytes_max: None,
        honors_config_file: true,
        has_samples: true,
    });
    assert!(compactor.for_deleting(&store).await.is_err());
    ingester.for_deleting(&store).await.unwrap();
    let (_, config) = compactor.for_deleting(&store).await.unwrap();
    assert_eq!(config.retention.longest_raw_ms().0, year_ms);
}
