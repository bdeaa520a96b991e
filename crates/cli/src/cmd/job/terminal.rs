//! The controlling terminal. Only its foreground process group may read from it, or turn off its
//! echo. So this process lends it to the command's group, as a shell does.

use std::{
    fs::File,
    io::{self, IsTerminal as _},
};

use rustix::{
    fs::{FileType, Stat, fstat},
    process::{Pid, getpgrp, getpid},
    termios::{OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr, tcsetpgrp},
};

pub struct Terminal {
    file: File,
    /// While it is lent: to which group, and its settings before that.
    lent: Option<(Pid, Termios)>,
}

impl Terminal {
    /// `None` if this process has none, as under cron. SIGTTOU must be ignored.
    pub fn open() -> Option<Self> {
        Some(Self { file: File::open("/dev/tty").ok()?, lent: None })
    }

    /// Whether others in this process group may use the terminal meanwhile: a pager behind a pipe,
    /// or a script that has started this process in the background.
    pub fn is_shared() -> bool {
        let is_pipe = |stat: &Stat| FileType::from_raw_mode(stat.st_mode) == FileType::Fifo;
        let streams = [fstat(io::stdin()), fstat(io::stdout()), fstat(io::stderr())];
        streams.iter().flatten().any(is_pipe) || getpgrp() != getpid() && !io::stdin().is_terminal()
    }

    /// Makes a group the foreground. False if this process is in the background, and so has nothing
    /// to lend.
    pub fn lend(&mut self, group: Pid) -> bool {
        if tcgetpgrp(&self.file) == Ok(getpgrp())
            && let Ok(settings) = tcgetattr(&self.file)
            && tcsetpgrp(&self.file, group).is_ok()
        {
            self.lent.get_or_insert((group, settings));
        }
        tcgetpgrp(&self.file) == Ok(group)
    }

    /// Takes it back; false if it was not lent. With `restores`, its settings become those from
    /// before: a command that is killed at a password prompt leaves the echo off.
    pub fn take_back(&mut self, restores: bool) -> bool {
        let Some((group, settings)) = self.lent.take() else { return false };
        // The shell has taken it if this process was stopped, or the script that started it ended.
        let is_lent = tcgetpgrp(&self.file) == Ok(group);
        // Errors mean that the terminal is gone.
        if is_lent && tcsetpgrp(&self.file, getpgrp()).is_ok() && restores {
            let _ = tcsetattr(&self.file, OptionalActions::Now, &settings);
        }
        is_lent
    }
}
