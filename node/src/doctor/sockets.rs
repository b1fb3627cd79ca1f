//! Whether the kernel gives agents and depots the socket buffers that they ask for.

use strongroom_model::text;
use strongroom_platform::transport::{SOCKET_BUFFER_BYTES, socket_buffers_of_services};

use super::Check;

const NAME: &str = "socket buffers";

pub(super) fn check() -> Check {
    match socket_buffers_of_services() {
        Ok((receiving, sending)) => judge(receiving.min(sending)),
        Err(error) => Check::warning(
            NAME,
            format!("can't open a UDP socket: {error}"),
            "Agents on this host will use TCP; a depot needs UDP.",
        ),
    }
}

fn judge(bytes: usize) -> Check {
    let size = text::size(bytes as u64);
    if bytes >= SOCKET_BUFFER_BYTES {
        return Check::ok(NAME, size);
    }
    Check::warning(
        NAME,
        format!("the kernel limits them to {size}, which slows down agents and depots on this host"),
        format!("sysctl net.core.rmem_max={SOCKET_BUFFER_BYTES} net.core.wmem_max={SOCKET_BUFFER_BYTES}"),
    )
}

#[cfg(test)]
mod tests {
    use super::super::State;
    use super::*;

    #[test]
    fn the_buffers_of_a_kernel_as_it_comes_are_warned_of() {
        assert!(judge(425_984).remedy.unwrap().contains("net.core.rmem_max=4194304"));
        assert_eq!((judge(425_984).state, judge(SOCKET_BUFFER_BYTES).state), (State::Warning, State::Ok));
    }
}
