//! Warns of tables that are near their limit of files. A merge cannot commit to a full table, and later merges wait for it.

use archive::delta::TableSnapshot;
use chassis::problems::with_tenants;

use crate::retention::{Inventory, TableFiles};

/// The message about the fullest tables, if any is near the limit.
pub(super) fn warning(inventory: &Inventory) -> Option<String> {
    warning_of(inventory.fullest_tables())
}

fn warning_of(tables: &[TableFiles]) -> Option<String> {
    let is_near = |table: &&TableFiles| table.files >= TableSnapshot::NEARLY_FULL_FILES;
    let mut near: Vec<_> = tables.iter().filter(is_near).collect();
    near.sort_by_key(|table| std::cmp::Reverse(table.files));
    let TableFiles { table, files, .. } = near.first()?;
    let text = format!(
        "the archive table {table} of a tenant has {files} files, and archiving stops at the limit of {}; \
         shorten the retention of that tier, or divide the tenant's series among several tenants",
        TableSnapshot::FILES_MAX
    );
    let tenants: Vec<_> = near.iter().map(|table| table.tenant.clone()).collect();
    Some(with_tenants(&text, &tenants))
}

#[cfg(test)]
mod tests {
    use model::TenantId;

    use super::*;

    #[test]
    fn the_warning_begins_at_80_percent_and_names_the_fullest_table_first() {
        let table = |tenant: &str, table: &str, files| TableFiles {
            tenant: TenantId::new(tenant).unwrap(),
            table: table.to_owned(),
            files,
        };
        let tables =
            [table("a", "raw", 79_999), table("b", "raw", 80_000), table("c", "5m", 91_000)];
        assert_eq!(warning_of(&tables[..1]), None);
        assert_eq!(
            warning_of(&tables).unwrap(),
            "the archive table 5m of a tenant has 91000 files, and archiving stops at the limit of 100000; \
             shorten the retention of that tier, or divide the tenant's series among several tenants; affected tenants: c, b"
        );
    }
}
