//! The terminal while `pollux top` has it: a page of its own, keys without Enter. All is as before when this is dropped.

use std::io::{self, IsTerminal as _, Read as _, Write as _};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use tokio::sync::mpsc;

/// To another page, without a cursor; and back.
const ENTER: &str = "\x1b[?1049h\x1b[?25l";
const LEAVE: &str = "\x1b[?25h\x1b[?1049l";
/// To the first place.
const HOME: &str = "\x1b[H";
/// Removes the rest of a line, and everything below.
const CLEAR_LINE: &str = "\x1b[K";
const CLEAR_BELOW: &str = "\x1b[J";
const BOLD: &str = "\x1b[1m";
const PLAIN: &str = "\x1b[0m";

/// What Ctrl-C sends where no signal is made of it.
const CTRL_C: u8 = 3;

pub(super) struct Screen {
    before: Termios,
    keys: mpsc::Receiver<u8>,
}

impl Screen {
    /// `None`: there is no terminal, or it cannot do this.
    pub(super) fn open() -> Option<Screen> {
        if !io::stdin().is_terminal() || !io::stdout().is_terminal() {
            return None;
        }
        let before = tcgetattr(io::stdin()).ok()?;
        let mut modes = before.clone();
        // Without signals Ctrl-Z cannot leave the shell on this page.
        modes.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO | LocalModes::ISIG);
        tcsetattr(io::stdin(), OptionalActions::Now, &modes).ok()?;
        let (pressed, keys) = mpsc::channel(16);
        // It ends with the process: nothing can wake it but a key.
        std::thread::spawn(move || {
            for key in io::stdin().lock().bytes().map_while(Result::ok) {
                if pressed.blocking_send(key).is_err() {
                    return;
                }
            }
        });
        let screen = Screen { before, keys };
        write(ENTER);
        Some(screen)
    }

    /// Columns and lines.
    pub(super) fn size() -> (usize, usize) {
        let size =
            tcgetwinsize(io::stdout()).ok().filter(|size| size.ws_col > 0 && size.ws_row > 0);
        size.map_or((80, 24), |size| (size.ws_col.into(), size.ws_row.into()))
    }

    /// Shows these lines, as many as there is room for; headers are bold.
    pub(super) fn show(&self, lines: &[String], is_header: impl Fn(&str) -> bool) {
        let (_, height) = Screen::size();
        let mut page = HOME.to_owned();
        for (at, line) in lines.iter().take(height).enumerate() {
            if at > 0 {
                page.push_str("\r\n");
            }
            let line = base::text::printable(line);
            let line = line.as_str();
            match is_header(line) {
                true => page.extend([BOLD, line, PLAIN, CLEAR_LINE]),
                false => page.extend([line, CLEAR_LINE]),
            }
        }
        page.push_str(CLEAR_BELOW);
        write(&page);
    }

    /// Returns when somebody wants to leave.
    pub(super) async fn left(&mut self) {
        while let Some(key) = self.keys.recv().await {
            if matches!(key, b'q' | b'Q' | CTRL_C) {
                return;
            }
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        write(LEAVE);
        // The terminal may be gone.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.before);
    }
}

/// A terminal that is gone ends the process by a signal, not by an error here.
fn write(text: &str) {
    let mut out = io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}
