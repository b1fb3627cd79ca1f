//! The agent's end of a connection that uploads journal segments.

use std::io;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::fetch::LISTED_MAX;
use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::seal::VerifyingKey;
use strongroom_core::upload::{DATA_BYTES_MAX, FrameHead, ToAgent};
use strongroom_platform::transport::{Connection, close_in_order};
use strongroom_proto::uploads::read_frame;
use tokio::io::AsyncWriteExt as _;
use tokio::time::timeout;

use super::{SegmentFrame, SegmentName, StoredSegment, receipt_message};

/// The timeout for sending or receiving one frame.
const FRAME_TIMEOUT: Duration = Duration::from_mins(1);

/// A depot did not confirm a segment.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UploadError {
    /// The connection failed.
    #[error("the connection to the depot failed")]
    Connection(#[source] io::Error),
    /// The depot refused.
    #[error("the depot refused: {message}")]
    Refused {
        /// The stable code of the depot's error.
        code: Code,
        /// The depot's reason.
        message: String,
    },
    /// The depot's reply is malformed, or not signed with its key.
    #[error("the depot sent an invalid reply or receipt")]
    InvalidReply,
}

impl UploadError {
    /// The stable code of the error.
    pub const fn code(&self) -> Code {
        match self {
            Self::Connection(_) => Code::DepotUnreachable,
            Self::Refused { code, .. } => *code,
            Self::InvalidReply => Code::DepotRefused,
        }
    }
}

/// A connection on which a depot accepts the segments of one source.
pub struct SegmentUpload {
    connection: Connection,
    source: SourceId,
    depot: DepotId,
    receipt_key: VerifyingKey,
}

impl SegmentUpload {
    /// Starts a journal segment upload on `connection`. Waits until the depot has checked the source's assignment and
    /// residency policy.
    pub async fn open(
        connection: Connection,
        source: SourceId,
        depot: DepotId,
        receipt_key: VerifyingKey,
    ) -> Result<Self, UploadError> {
        let mut upload = Self { connection, source, depot, receipt_key };
        upload.send(&SegmentFrame::Open(source).to_bytes()).await?;
        upload.receipt(&[]).await?;
        Ok(upload)
    }

    /// Fetches the depot's signed list of journal segments, starting with the segments that follow snapshot number
    /// `from_base`. Whole pages are fetched, so the list can extend beyond `last`.
    pub async fn list(&mut self, from_base: u64, last: SegmentName) -> Result<Vec<StoredSegment>, UploadError> {
        let (mut stored, mut after) = (Vec::new(), SegmentName::before(from_base));
        loop {
            let page = self.list_page(after).await?;
            stored.extend_from_slice(&page);
            match page.get(LISTED_MAX - 1) {
                Some(end) if after < end.name && end.name < last => after = end.name,
                _ => return Ok(stored),
            }
        }
    }

    /// Fetches one page of that list. It is the last unless it is full.
    #[doc(hidden)]
    pub async fn list_page(&mut self, after: SegmentName) -> Result<Vec<StoredSegment>, UploadError> {
        self.send(&SegmentFrame::List(after).to_bytes()).await?;
        let (head, content) = self.receive().await?;
        let Ok(SegmentFrame::Listed(page)) = SegmentFrame::decode(head, &content) else {
            return Err(UploadError::InvalidReply);
        };
        self.receipt(&page).await.map(|()| page)
    }

    /// Announces a segment. Send its bytes with [`Self::write`], and then wait for its [`Self::receipt`].
    pub async fn begin(&mut self, bytes: usize) -> Result<(), UploadError> {
        self.send(&SegmentFrame::Put(bytes).to_bytes()).await
    }

    /// Sends the next bytes of the segment.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), UploadError> {
        for piece in bytes.chunks(DATA_BYTES_MAX) {
            self.send(&[&FrameHead::of_data(piece.len()).to_bytes()[..], piece].concat()).await?;
        }
        Ok(())
    }

    /// Receives the depot's receipt, and verifies that its signature covers exactly these segments.
    pub async fn receipt(&mut self, segments: &[StoredSegment]) -> Result<(), UploadError> {
        let (head, content) = self.receive().await?;
        let message = receipt_message(self.depot, self.source, segments);
        match ToAgent::decode(head, &content) {
            Ok(ToAgent::Receipt(signature)) if self.receipt_key.verifies(&message, &signature) => Ok(()),
            _ => Err(UploadError::InvalidReply),
        }
    }

    /// Closes the connection.
    pub async fn close(self) {
        close_in_order(self.connection.incoming, self.connection.outgoing).await;
    }

    async fn send(&mut self, frame: &[u8]) -> Result<(), UploadError> {
        let outgoing = &mut self.connection.outgoing;
        let sent = timeout(FRAME_TIMEOUT, async {
            outgoing.write_all(frame).await?;
            outgoing.flush().await
        });
        sent.await.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(UploadError::Connection)
    }

    async fn receive(&mut self) -> Result<(FrameHead, Vec<u8>), UploadError> {
        let frame = timeout(FRAME_TIMEOUT, read_frame(&mut self.connection.incoming)).await;
        let frame = frame.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(UploadError::Connection)?;
        let (head, content) = frame.ok_or_else(|| UploadError::Connection(io::ErrorKind::UnexpectedEof.into()))?;
        if let Ok(ToAgent::Refused { code, message, .. }) = ToAgent::decode(head, &content) {
            return Err(UploadError::Refused { code: Code::of_number(code).unwrap_or(Code::DepotRefused), message });
        }
        Ok((head, content))
    }
}
