//! `KV/RangeStream`: the response to a range, in parts that all show one revision.
//!
//! The next part is read when the client has taken the previous one. The stream holds no state of the store
//! in between, so it fails if a compaction overtakes it, as in etcd.

use raft_etcd::messages::{RangeRequest, RangeResponse, RangeStreamResponse, SortOrder, SortTarget};
use raft_etcd::{Code, Error, check};

use super::api::Api;
use super::outlet::{Outlet, encode};

/// The maximum number of keys in a part.
const KEYS: i64 = 4_096;

/// Refuses the requests that etcd refuses. Clients use `KV/Range` after this code.
fn check(request: &RangeRequest) -> Result<(), Error> {
    check::range(request)?;
    let RangeRequest { min_mod_revision, max_mod_revision, min_create_revision, max_create_revision, .. } =
        *request;
    let unsupported =
        if request.sort_target() != SortTarget::Key || request.sort_order() == SortOrder::Descend {
            "custom sort orders"
        } else if [min_mod_revision, max_mod_revision, min_create_revision, max_create_revision] != [0; 4] {
            "revision filters"
        } else {
            return Ok(());
        };
    Err(Error::new(Code::Unimplemented, format!("RangeStream does not support {unsupported}")))
}

/// Sends all parts. Merged, they are the response of `KV/Range`.
pub(super) async fn serve(api: &Api, mut request: RangeRequest, outlet: &Outlet) -> Result<(), Error> {
    let (service, form) = (&api.service, outlet.form);
    check(&request)?;
    if request.serializable {
        service.confirm_stale(service.deadline()).await?;
    } else {
        service.confirm(service.deadline()).await?;
    }
    let mut missing = if request.limit > 0 { request.limit } else { i64::MAX };
    // The store's revision, and the number of keys in the whole range.
    let mut first = None;
    request.limit = KEYS.min(missing);
    loop {
        let page = service.page(request.clone()).await?;
        let RangeResponse { header, ref kvs, more, count } = page.value;
        let (revision, count) = *first.get_or_insert((header.unwrap_or_default().revision, count));
        let found = i64::try_from(kvs.len()).unwrap_or(KEYS);
        missing -= found;
        let next = page.value.next_key().filter(|_| missing > 0);
        let rest = match next {
            Some(_) => RangeResponse::default(),
            None => RangeResponse { header: api.header_at(revision), kvs: Vec::new(), more, count },
        };
        let part = move |page: RangeResponse| {
            form.whole(&RangeStreamResponse { range_response: Some(RangeResponse { kvs: page.kvs, ..rest }) })
        };
        outlet.send_encoded(encode(service, page, part).await?).await?;
        let Some(key) = next else { return Ok(()) };
        let revision = if request.revision > 0 { request.revision } else { revision };
        request = RangeRequest { key, revision, limit: (2 * found).min(KEYS).min(missing), ..request };
    }
}
