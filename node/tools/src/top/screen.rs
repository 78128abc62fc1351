//! The terminal in full-screen mode.

use std::io::{Read, stdin, stdout};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use tokio::task::spawn_blocking;

use crate::terminal::print_raw;

/// A guard that restores the terminal when dropped.
pub(super) struct Screen {
    /// The previous mode of standard input, or `None` if that is not a terminal.
    input_mode: Option<Termios>,
}

impl Screen {
    /// Switches to the alternate screen, hides the cursor, and makes keys readable without Enter.
    pub(super) fn open() -> Self {
        let input_mode = tcgetattr(stdin()).ok();
        if let Some(mut mode) = input_mode.clone() {
            mode.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
            // If this fails, `q` still works when it is followed by Enter.
            let _ = tcsetattr(stdin(), OptionalActions::Now, &mode);
        }
        print_raw("\x1b[?1049h\x1b[?25l");
        Self { input_mode }
    }

    /// Completes when the user presses `q`.
    pub(super) async fn quit_key(&self) {
        let read = || {
            stdin()
                .lock()
                .bytes()
                .map_while(Result::ok)
                .any(|key| key == b'q')
        };
        if self.input_mode.is_none() || !spawn_blocking(read).await.unwrap_or(false) {
            std::future::pending().await
        }
    }

    /// Overwrites the screen with the text that `render` returns for its height and width.
    /// Text that does not fit is clipped.
    pub(super) fn draw(&self, render: impl FnOnce(usize, usize) -> String) {
        let size = tcgetwinsize(stdout()).ok();
        let size = size.filter(|size| size.ws_row > 1 && size.ws_col > 0);
        let (rows, columns) = size.map_or((24, 80), |size| (size.ws_row, size.ws_col));
        // A line ending in the last row would scroll the screen.
        let height = usize::from(rows) - 1;
        let mut page = String::from("\x1b[H");
        for line in render(height, columns.into()).lines().take(height) {
            page.extend(line.chars().take(usize::from(columns)));
            page.push_str("\x1b[K\n");
        }
        page.push_str("\x1b[J");
        print_raw(&page);
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        print_raw("\x1b[?25h\x1b[?1049l");
        if let Some(mode) = &self.input_mode {
            let _ = tcsetattr(stdin(), OptionalActions::Now, mode);
        }
    }
}
