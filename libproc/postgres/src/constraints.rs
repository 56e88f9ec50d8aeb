//! Detects the constraints and triggers that an administrator has added to the table `states`.

use state::Change;

/// The computed variable that reports them.
pub(crate) const VARIABLE: &str = "json/constraints";

/// Returns true for a change that must be refused while the table has constraints.
pub(crate) fn requires_none(change: &Change) -> bool {
    matches!(change, Change::Check { name, .. } if name == VARIABLE)
}

/// Returns an SQL expression that is true if the table has constraints. It does not lock the table. Foreign keys are
/// triggers, and a generated column can have `NOT NULL` or a domain.
pub(crate) fn exist(schema: &str) -> String {
    let table = format!("to_regclass('{schema}.states')");
    format!(
        "(EXISTS (SELECT FROM pg_class WHERE oid = {table} AND (relchecks > 0 OR relrowsecurity)) \
         OR EXISTS (SELECT FROM pg_index WHERE indrelid = {table} \
         AND (indisunique OR indisexclusion) AND NOT indisprimary) \
         OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = {table} AND tgenabled <> 'D') \
         OR EXISTS (SELECT FROM pg_attribute WHERE attrelid = {table} AND attgenerated <> ''))"
    )
}
