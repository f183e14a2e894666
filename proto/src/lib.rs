//! Messages as they stand on the wire; nothing above this floor invents one.
//!
//! A message is here only if something speaks it today: remote write 1.0 and 2.0, which senders encode and
//! the gateway reads; remote read and the exposition format, which the querier writes; and what nodes say
//! to each other, over gRPC.

/// Prometheus remote write 1.0: what a sender puts into `POST /api/v1/write`.
pub mod remote_write {
    include!(concat!(env!("OUT_DIR"), "/varve.remote_write.v1.rs"));
}

/// Prometheus remote write 2.0: the same for senders that say so in their media type.
pub mod remote_write_v2 {
    include!(concat!(env!("OUT_DIR"), "/varve.remote_write.v2.rs"));
}

/// Prometheus remote read: `POST /api/v1/read` and its answers.
pub mod remote_read {
    include!(concat!(env!("OUT_DIR"), "/varve.remote_read.v1.rs"));
}

/// Prometheus' protobuf exposition format, as scraped from targets.
pub mod exposition {
    include!(concat!(env!("OUT_DIR"), "/varve.exposition.v1.rs"));
}

pub use services::{archive, ha_pairs, ingester, meta, questions, raft, records, scrapers, thanos};

#[expect(
    missing_docs,
    unused_qualifications,
    clippy::allow_attributes,
    clippy::allow_attributes_without_reason,
    clippy::clone_on_ref_ptr,
    clippy::excessive_nesting,
    clippy::struct_excessive_bools,
    clippy::too_many_lines,
    reason = "generated; `protos/` tells what is what"
)]
mod services {
    /// How nodes read an archive that is in the folder of another one.
    pub mod archive {
        include!(concat!(env!("OUT_DIR"), "/varve.archive.v1.rs"));
    }

    /// How gateways agree which of several equal senders is stored.
    pub mod ha_pairs {
        include!(concat!(env!("OUT_DIR"), "/varve.ha_pairs.v1.rs"));
    }

    /// What gateways and queriers ask of the ingesters of other nodes, and queriers of each other.
    pub mod ingester {
        include!(concat!(env!("OUT_DIR"), "/varve.ingester.v1.rs"));
    }

    /// How nodes join a cluster and change what it agrees on.
    pub mod meta {
        include!(concat!(env!("OUT_DIR"), "/varve.meta.v1.rs"));
    }

    /// What processes of one kind ask each other.
    pub mod questions {
        include!(concat!(env!("OUT_DIR"), "/varve.questions.v1.rs"));
    }

    /// What replicas of a Raft group say to each other.
    pub mod raft {
        include!(concat!(env!("OUT_DIR"), "/varve.raft.v1.rs"));
    }

    /// How rulers read and write what they must not forget, and share the work.
    pub mod records {
        include!(concat!(env!("OUT_DIR"), "/varve.records.v1.rs"));
    }

    /// How gateways that scrape say that they are there, and ask each other about their targets.
    pub mod scrapers {
        include!(concat!(env!("OUT_DIR"), "/varve.scrapers.v1.rs"));
    }

    /// Thanos' StoreAPI, and its services for metadata and exemplars.
    pub mod thanos {
        include!(concat!(env!("OUT_DIR"), "/thanos.rs"));

        /// How a Thanos component describes itself.
        pub mod info {
            include!(concat!(env!("OUT_DIR"), "/thanos.info.rs"));
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use crate::remote_write::{Label, Sample, TimeSeries, WriteRequest};

    /// Bytes worked out by hand from the protobuf encoding, so that a wrong field number cannot agree
    /// with itself.
    #[test]
    fn a_request_has_the_bytes_of_the_specification() {
        let request = WriteRequest {
            timeseries: vec![TimeSeries {
                labels: vec![Label { name: "a".to_owned(), value: "b".to_owned() }],
                samples: vec![Sample { value: 1.0, timestamp: 3 }],
                ..TimeSeries::default()
            }],
            ..WriteRequest::default()
        };
        let label = [0x0a, 1, b'a', 0x12, 1, b'b'];
        let sample = [0x09, 0, 0, 0, 0, 0, 0, 0xf0, 0x3f, 0x10, 3];
        let expected = [&[0x0a, 21, 0x0a, 6][..], &label, &[0x12, 11], &sample].concat();
        assert_eq!(request.encode_to_vec(), expected);
        assert_eq!(WriteRequest::decode(&*expected), Ok(request));
    }
}
