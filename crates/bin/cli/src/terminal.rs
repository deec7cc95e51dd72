//! Questions to the user at the terminal: confirmations, and passwords that nobody else should read.
//!
//! A terminal keeps its modes when a process ends. So each signal that ends this one makes the terminal show again what is typed.

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{Result, bail};
use rustix::process::Signal;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use tokio::signal::unix::{self, SignalKind, signal};

use crate::out::{Trouble, say};

/// Ctrl-C, Ctrl-\, `kill`, and a terminal that is closed.
const ENDS: [Signal; 4] = [Signal::INT, Signal::QUIT, Signal::TERM, Signal::HUP];

/// The modes that the terminal gets back after a question. `None`: there is no question.
static BEFORE: Mutex<Option<Termios>> = Mutex::new(None);

/// Prints the warning, and asks the user to type `yes`. False if there is no terminal.
pub(crate) fn is_confirmed(warning: &str) -> io::Result<bool> {
    say(warning);
    if !io::stdin().is_terminal() {
        return Ok(false);
    }
    say("Type yes to go on:");
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    Ok(answer.trim() == "yes")
}

/// Asks for one line, which the terminal shows. `otherwise`: how to give the answer where there is no terminal.
pub(crate) fn ask_line(question: &str, otherwise: &str) -> Result<String> {
    if !io::stdin().is_terminal() {
        bail!(Trouble::usage(format!("the {} is missing", question.to_lowercase()), otherwise));
    }
    write!(io::stderr(), "{question}: ")?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    Ok(answer.trim().to_owned())
}

/// Asks for a password. `otherwise`: how to give it where there is no terminal. Only within a runtime of tokio, which
/// receives the signals while this thread waits for the answer.
pub(crate) fn ask_password(whose: &str, otherwise: &str) -> Result<String> {
    if !io::stdin().is_terminal() {
        bail!(Trouble::usage(format!("the password of {whose} is missing"), otherwise));
    }
    for end in ENDS {
        tokio::spawn(end_at(signal(SignalKind::from_raw(end.as_raw()))?, end));
    }
    tokio::spawn(hide_at(signal(SignalKind::from_raw(Signal::CONT.as_raw()))?));
    let password = ask(&format!("Password for {whose}: "))?;
    if password.is_empty() {
        bail!("no password was typed; nothing was changed");
    }
    Ok(password)
}

/// Like [`ask_password`], and asks twice.
pub(crate) fn ask_new_password(whose: &str, otherwise: &str) -> Result<String> {
    let password = ask_password(whose, otherwise)?;
    if ask("The same again: ")? != password {
        bail!("the two are not the same; nothing was changed");
    }
    Ok(password)
}

/// The terminal does not show what is typed.
fn ask(question: &str) -> io::Result<String> {
    let modes = tcgetattr(io::stdin())?;
    write!(io::stderr(), "{question}")?;
    *before() = Some(modes);
    hide()?;
    let mut answer = String::new();
    let read = io::stdin().lock().read_line(&mut answer);
    show(OptionalActions::Now);
    read?;
    Ok(answer.trim_end_matches(['\r', '\n']).to_owned())
}

fn before() -> MutexGuard<'static, Option<Termios>> {
    BEFORE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// During a question: the terminal shows nothing of what is typed.
fn hide() -> io::Result<()> {
    if let Some(modes) = before().as_ref() {
        let mut quiet = modes.clone();
        quiet.local_modes.remove(LocalModes::ECHO);
        tcsetattr(io::stdin(), OptionalActions::Flush, &quiet)?;
    }
    Ok(())
}

/// Ends a question. `typed`: what becomes of what was typed and not read.
fn show(typed: OptionalActions) {
    if let Some(modes) = before().take() {
        // The terminal may be gone. The line break after the answer was not shown either.
        let _ = tcsetattr(io::stdin(), typed, &modes);
        let _ = writeln!(io::stderr());
    }
}

/// Ends the process as the signal would, with the exit code that shells give it.
async fn end_at(mut received: unix::Signal, signal: Signal) {
    received.recv().await;
    // Half of a password is not for the shell, which would show it.
    show(OptionalActions::Flush);
    std::process::exit(128 + signal.as_raw());
}

/// After Ctrl-Z and `fg` the terminal has the modes of the shell.
async fn hide_at(mut continued: unix::Signal) {
    while continued.recv().await.is_some() {
        // The terminal may be gone.
        let _ = hide();
    }
}
