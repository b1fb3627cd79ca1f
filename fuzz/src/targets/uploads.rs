//! What an agent and a depot say to each other: any frames in any order are taken or refused.

use strongroom_core::id::{SourceId, UploadId};
use strongroom_core::upload::{
    Effect, Event, Found, FrameHead, LaneId, Opening, Receiver, Sender, ToAgent, ToDepot, UploadItem,
};

const OPENING: Opening = Opening { source: SourceId([1; 16]), upload: UploadId([2; 16]), epoch: 3, base: 0 };
const LANE: LaneId = LaneId(1);

pub(super) fn both_ends(data: &[u8]) {
    let (mut receiver, mut sender) = (Receiver::new(OPENING, true), Sender::new(OPENING));
    sender.opened(LANE);
    sender.add(UploadItem::Keyring, 50);
    sender.add(UploadItem::Manifest(1), 100);
    receiver.drive(Event::Joined(LANE), |_| None);
    let mut rest = data;
    while let Some((head, behind)) = rest.split_first_chunk() {
        let Ok(head) = FrameHead::parse(*head) else { return };
        let Some((content, next)) = behind.split_at_checked(head.len) else { return };
        rest = next;
        if let Ok(frame) = ToDepot::decode(head, content.to_vec()) {
            receiver.drive(Event::Heard(LANE, frame), |effect| act(&effect));
        }
        if let Ok(frame) = ToAgent::decode(head, content) {
            drop(sender.hear(LANE, frame));
        }
        drop(strongroom_host::segments::SegmentFrame::decode(head, content));
        drop(sender.next(LANE));
    }
}

/// A depot that has nothing, and whose disk keeps everything at once.
fn act(effect: &Effect) -> Option<Event> {
    match *effect {
        Effect::Look(pack, _) => Some(Event::Looked(pack, Found::Part(1))),
        Effect::Commit(intake) => Some(Event::Kept(intake, None)),
        Effect::Sign(lane, _) => Some(Event::Signed(lane, Ok([0; 64]))),
        Effect::HangUp(lane) => Some(Event::Lost(lane)),
        _ => None,
    }
}
