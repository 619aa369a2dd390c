//! Tells a history so that a person can follow it: who did what, and when.

use quorlock_core::{Command, KeyMask};

use crate::clock::MS;
use crate::scope::Scope;
use crate::world::{Action, ActionKind, World};

/// Prints numbered steps.
pub(crate) fn tell(scope: &Scope, steps: &[Action]) {
    let (mut world, mut number) = (World::new(scope), 0);
    for action in steps {
        let before = world.clone();
        world.act(*action);
        world.check(false);
        for line in told(&before, &world, *action).into_iter().chain(results(&before, &world)) {
            number += 1;
            println!("{number:3}. {:5} ms  {line}", world.now / MS);
        }
    }
    println!("     {:5} ms  Now the rule is broken.", world.now / MS);
}

fn name(process: usize) -> char {
    char::from(b'A' + process as u8)
}

/// `None` if nothing has happened that others can see.
fn told(before: &World<'_>, after: &World<'_>, Action(what, on): Action) -> Option<String> {
    let (process, server) = (name(before.ends(on).0), before.ends(on).1 + 1);
    Some(match what {
        ActionKind::Arrive => {
            let reply = match after.links[on].back.back()?.as_ref()?.reply.votes() {
                Some((_, _, Some(_))) => "it fails",
                Some((KeyMask::NONE, _, _)) => "no",
                Some(_) => "yes",
                None => "it tells",
            };
            let wish = match before.links[on].there.front()?.command {
                Command::Acquire { .. } => "for the lock",
                Command::Extend { .. } => "to extend its lock",
                Command::Repair { .. } => "to keep its lock, or set it again",
                Command::RaiseFence => "to raise its fence",
                Command::RecordTokens { .. } => "to record larger tokens",
                Command::Release => "to delete its lock",
                Command::Mark(_) => "to note that it grants locks",
                Command::SyncMembership(_) | Command::ReadRecords => "which nodes are in use",
                Command::GetHolder => "who has the lock",
                _ => "for something else",
            };
            format!("{process} asks server {server} {wish}: {reply}")
        }
        ActionKind::Hear if after.links[on].connections > before.links[on].connections => {
            format!("{process} connects to server {server}")
        }
        ActionKind::Delay => format!("what {process} sends to server {server} is late"),
        ActionKind::DelayReply => format!("what server {server} sends to {process} is late"),
        ActionKind::Resume => format!("what was late between {process} and server {server} arrives"),
        ActionKind::Cut => format!("the connection of {process} to server {server} ends"),
        ActionKind::Partition => format!("{process} cannot reach server {server}"),
        ActionKind::Start => format!("{} starts", name(on)),
        ActionKind::Restart => format!("server {} restarts without its data", on + 1),
        ActionKind::Die => format!("{} dies", name(on)),
        ActionKind::Pause => format!("{} is suspended", name(on)),
        ActionKind::Wake => format!("{} goes on", name(on)),
        ActionKind::Call => format!("{} wants the lock", name(on)),
        ActionKind::Extend => format!("{} extends its lock", name(on)),
        ActionKind::Release => format!("{} releases its lock", name(on)),
        ActionKind::Hear | ActionKind::Tick | ActionKind::Wait => return None,
    })
}

/// What has changed for the processes.
fn results(before: &World<'_>, after: &World<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    for (index, (was, is)) in before.processes.iter().zip(&after.processes).enumerate() {
        for held in &is.held {
            let until = was.held.iter().find(|earlier| earlier.id == held.id).map_or(0, |earlier| earlier.until);
            if held.until > until {
                lines.push(format!("{} HOLDS THE LOCK until {} ms", name(index), held.until / MS));
            } else if held.until <= after.now && until > before.now {
                lines.push(format!("the lock of {} has ended", name(index)));
            }
        }
        if is.waiting.len() < was.waiting.len() && is.held.len() == was.held.len() {
            lines.push(format!("the call of {} fails", name(index)));
        }
    }
    lines
}
