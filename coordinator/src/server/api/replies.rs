//! Wraps results in the reply messages that several methods share.

use strongroom_proto::common::v1::Failure;
use strongroom_proto::operators::v1::{DocumentReply, Done, ExecuteReply, document_reply, execute_reply};
use tonic::Response;

use crate::server::failure::rejected;

pub(super) fn document(result: Result<impl serde::Serialize, Failure>) -> Response<DocumentReply> {
    let json = result.and_then(|it| serde_json::to_vec(&it).map_err(|error| rejected("malformed", &error.to_string())));
    let result = json.map_or_else(document_reply::Result::Failure, document_reply::Result::Document);
    Response::new(DocumentReply { result: Some(result) })
}

pub(super) fn reply(result: Result<u64, Failure>) -> ExecuteReply {
    let result = match result {
        Ok(index) => execute_reply::Result::Done(Done { index }),
        Err(failure) => execute_reply::Result::Failure(failure),
    };
    ExecuteReply { result: Some(result) }
}
