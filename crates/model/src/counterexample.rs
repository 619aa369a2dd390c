//! Prints a history that violates a rule, as numbered steps that a person can follow.
//!
//! The search remembers only the actions, so this module replays them, and describes each by comparing the states
//! before and after it. Processes are called A, B and C, and servers are numbered from 1.

use quorlock_core::Command;

use crate::action::{Action, ActionKind};
use crate::clock::MS;
use crate::scope::Scope;
use crate::world::{Inbound, World};

pub(crate) fn print(scope: &Scope, actions: &[Action]) {
    let mut world = World::new(scope);
    let mut line_number = 0;

    for action in actions {
        let before = world.clone();
        world.apply(*action);
        // The check also updates the validity of each lock, which the descriptions need.
        world.check_rules(false);

        for line in describe_action(&before, &world, *action).into_iter().chain(describe_effects(&before, &world)) {
            line_number += 1;
            println!("{line_number:3}. {:5} ms  {line}", world.now / MS);
        }
    }

    println!("     {:5} ms  Now the rule is broken.", world.now / MS);
}

fn process_name(process: usize) -> char {
    char::from(b'A' + process as u8)
}

/// Returns `None` for an action that is not visible outside its process, such as a timer or the receipt of a reply.
fn describe_action(before: &World<'_>, after: &World<'_>, Action { kind, target }: Action) -> Option<String> {
    // These are meaningful only if the target is a link.
    let (process, node) = before.link_ends(target);
    let process = process_name(process);
    let server = node + 1;

    Some(match kind {
        ActionKind::DeliverRequest => {
            let Inbound::Reply(envelope) = after.links[target].inbound.back()? else { return None };
            let outcome = match envelope.reply.vote() {
                Some(vote) if vote.error.is_some() => "error",
                Some(vote) if vote.granted.is_empty() => "no",
                Some(_) => "yes",
                None => "it replies",
            };
            let purpose = describe_command(&before.links[target].requests.front()?.command);
            format!("{process} asks server {server} {purpose}: {outcome}")
        }
        ActionKind::DeliverInbound if after.links[target].connection_count > before.links[target].connection_count => {
            format!("{process} connects to server {server}")
        }
        ActionKind::DelayRequests => format!("messages from {process} to server {server} are delayed"),
        ActionKind::DelayReplies => format!("messages from server {server} to {process} are delayed"),
        ActionKind::EndDelay => format!("the delayed messages between {process} and server {server} arrive"),
        ActionKind::ResetConnection => format!("the connection from {process} to server {server} closes"),
        ActionKind::Partition => format!("{process} cannot reach server {server}"),
        ActionKind::RestartServer => format!("server {} restarts without its data", target + 1),
        ActionKind::StartProcess => format!("{} starts", process_name(target)),
        ActionKind::Crash => format!("{} dies", process_name(target)),
        ActionKind::Pause => format!("{} is suspended", process_name(target)),
        ActionKind::Resume => format!("{} resumes", process_name(target)),
        ActionKind::Acquire if before.scope.programs[target].is_receiver() => {
            format!("{} wants to redeem the ticket", process_name(target))
        }
        ActionKind::Acquire => format!("{} wants the lock", process_name(target)),
        ActionKind::Extend => format!("{} extends its lock", process_name(target)),
        ActionKind::Release => format!("{} releases its lock", process_name(target)),
        ActionKind::Transfer => format!("{} transfers its lock", process_name(target)),
        ActionKind::DeliverInbound | ActionKind::Tick | ActionKind::AdvanceTime => return None,
    })
}

/// Completes the sentence "A asks server 1 …".
fn describe_command(command: &Command) -> &'static str {
    match command {
        Command::Acquire { .. } => "for the lock",
        Command::Swap { from, .. } if from.is_ticket() => "to swap the ticket for a lock",
        Command::Swap { .. } => "to swap its lock for the ticket",
        Command::ReturnTicket { .. } => "to put the ticket back",
        Command::Extend { .. } => "to extend its lock",
        Command::Repair { .. } => "to repair its lock",
        Command::RaiseFence => "to raise its fence",
        Command::RecordTokens { .. } => "to record larger tokens",
        Command::Release => "to release its lock",
        Command::Mark(_) => "to set its grant mark",
        Command::SyncMembership(_) | Command::ReadRecords => "for the membership records",
        Command::GetHolder => "who holds the lock",
        _ => "for something else",
    }
}

/// Describes the locks that were granted, were extended or have ended, the calls that have failed, and the end of a
/// transfer.
fn describe_effects(before: &World<'_>, after: &World<'_>) -> Vec<String> {
    let mut lines = Vec::new();

    for (index, (old, new)) in before.processes.iter().zip(&after.processes).enumerate() {
        let name = process_name(index);

        for lock in &new.locks {
            let old_lock = old.locks.iter().find(|old_lock| old_lock.id == lock.id);
            let old_valid_until = old_lock.map_or(0, |old_lock| old_lock.valid_until);
            if lock.valid_until > old_valid_until {
                lines.push(format!("{name} HOLDS THE LOCK until {} ms", lock.valid_until / MS));
            } else if lock.valid_until <= after.now && old_valid_until > before.now {
                lines.push(format!("the lock of {name} has ended"));
            }
        }

        if new.waiters.len() < old.waiters.len() && new.locks.len() == old.locks.len() {
            lines.push(format!("the call of {name} fails"));
        }
        if old.is_transferring && !new.is_transferring {
            let outcome = if after.ticket.is_issued() { "succeeds" } else { "fails" };
            lines.push(format!("the transfer of {name} {outcome}"));
        }
    }
    lines
}
