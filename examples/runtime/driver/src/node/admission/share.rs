//! Divides a node's memory for requests, so that no kind of them crowds out the others.

/// The bytes of the writes that wait in one group.
pub(crate) const MAX_BYTES: usize = 1 << 30;
/// The approximate memory of a waiting write without its command, in bytes.
pub(crate) const OVERHEAD: usize = 512;

/// Returns whether a user that holds `own` of a `total` may take more. Each may hold as much as is left of
/// twice the `limit`. So a single user gets the limit, and leaves half of the room to the others.
pub(crate) fn has_room(own: usize, total: usize, limit: usize) -> bool {
    own < (2 * limit).saturating_sub(total)
}
