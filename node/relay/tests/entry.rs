//! What an entry keeps of a client when the link to the host ends.

use shoal_relay::{CHUNK_MAX, ClientState, Entry, Error, Event, Frame, Guest};

const CLIENT: u64 = 7;

/// Returns an entry that has attached one client, and has sent `input`.
fn attached(state: &ClientState, input: &[u8]) -> Entry {
    let mut entry = Entry::default();
    entry.add(CLIENT, state, input.to_vec());
    entry.open_link();
    entry.attach(CLIENT);
    entry
}

const fn checkpoint(consumed: u64) -> Frame<'static> {
    Frame::Checkpoint {
        client: CLIENT,
        consumed,
        write_offset: 9,
        state: &[],
    }
}

const fn output(bytes: &[u8]) -> Frame<'_> {
    let client = CLIENT;
    Frame::Output { client, bytes }
}

#[test]
fn client_continues_from_its_last_checkpoint() {
    let mut entry = attached(&ClientState::default(), b"first second");
    assert!(entry.handle_frame(output(b"reply")).is_ok());
    assert_eq!(entry.handle_frame(checkpoint(6)), Ok(None));
    assert!(entry.close_link(|input| input == b"second").is_empty());
    let departure = entry.take(CLIENT).expect("the client is waiting");
    assert_eq!(departure.input, b"second");
    assert_eq!(departure.state.write_offset, 9);
}

#[test]
fn client_is_lost_if_it_could_notice_the_repetition() {
    let mut after_output = attached(&ClientState::default(), b"first");
    assert!(after_output.handle_frame(output(b"part")).is_ok());
    assert_eq!(after_output.close_link(|_| true), [CLIENT]);

    let mut after_write = attached(&ClientState::default(), b"write");
    assert_eq!(after_write.close_link(|_| false), [CLIENT]);

    let mut subscriber = ClientState::default();
    subscriber.channels.push(b"news".to_vec());
    assert_eq!(attached(&subscriber, b"").close_link(|_| true), [CLIENT]);
}

#[test]
fn released_client_keeps_the_input_that_the_host_has_not_executed() {
    let mut entry = attached(&ClientState::default(), b"done unread in-flight");
    let (client, bytes, state) = (CLIENT, b"unread ", &ClientState::default().encode());
    assert_eq!(
        entry.handle_frame(Frame::Unread { client, bytes }),
        Ok(None)
    );
    let release = Frame::Release {
        client,
        received: 12,
        state,
    };
    assert_eq!(
        entry.handle_frame(release),
        Ok(Some(Event::Released { client }))
    );
    assert!(entry.close_link(|_| false).is_empty());
    let input = entry.take(CLIENT).map(|it| it.input);
    assert_eq!(input.as_deref(), Some(&b"unread in-flight"[..]));
}

#[test]
fn entry_stays_within_the_window_and_the_host_enforces_it() {
    let mut entry = attached(&ClientState::default(), &vec![0; 4 * CHUNK_MAX]);
    let (frames, mut guest) = (entry.take_frames(), Guest::default());
    let mut rest = &frames[..];
    while let Some(frame) = Frame::read(&mut rest).expect("the frames are valid") {
        if let Frame::Input { bytes, .. } = frame {
            assert_eq!(guest.handle_input(bytes.len()), Ok(()));
        }
    }
    assert!(guest.received() > 0 && entry.is_full(CLIENT));
    let beyond = checkpoint(guest.received() + 1);
    assert_eq!(entry.handle_frame(beyond), Err(Error::Unexpected));
    assert_eq!(guest.handle_input(1), Err(Error::WindowExceeded));
}

#[test]
fn long_frame_is_refused_by_its_length() {
    let mut input = &u32::MAX.to_le_bytes()[..];
    assert_eq!(Frame::read(&mut input), Err(Error::TooLong));
}
