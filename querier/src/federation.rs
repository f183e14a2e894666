//! Reads several origins as one: other systems ([`global`]), replicas ([`merged`]) and [`tenants`].

pub(crate) mod external_labels;
pub(crate) mod global;
pub(crate) mod merged;
pub(crate) mod tenants;
