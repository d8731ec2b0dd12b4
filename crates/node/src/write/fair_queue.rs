//! Commands that wait for a slot in a log entry. Callers take turns, so that one of them cannot delay the others.
//!
//! ```text
//!          by size          callers take turns                         the class that has had the least work goes first
//!          ┌ small:  lock, lock, lock, lock …  ─────────────┐
//! calls ──►┼ medium: 64 locks, 100 items …  ────────────────┼──► log entries
//!          └ large:  1,000 items, 16 MiB …  ────────────────┘
//! ```
//! So a lock call waits for at most one large command, even if many callers send large ones. A large command also gets
//! its turn while small ones keep coming, after about as much work of theirs.
//!
//! Within a class, users take turns, and so do the connections of each user. So a user gets no more by opening more
//! connections. This is self-clocked fair queueing (Golestani 1994). Each command gets a turn number when it comes. It
//! is higher than the turn that is being served, and higher than the last turn of the same connection. A command with more
//! work gets a higher number. If there are too many commands, the last one of the user with the most is refused.
//!
//! Most of the time, there are only some small commands, which all fit into the next entry. They need no turns.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::caller::Caller;
use super::command_answer::AnswerSender;
use super::encoded_command::EncodedCommand;

/// Where the medium and the large commands begin, in units of work.
const CLASS_LIMITS: [usize; 2] = [16, 256];
/// The work of one turn. Commands with less work all count the same.
const TURN_WORK: usize = 64;
/// How far a class may be behind the others when it gets new commands after a pause, in units of work. This is worth about
/// a hundred small commands or one large one.
const CREDIT_WORK: u64 = 1000;
/// What each command costs its class in addition to its work.
const COMMAND_COST: u64 = 8;

/// A command that waits for a slot in a batch.
#[derive(Debug)]
pub(crate) struct QueuedCommand {
    pub(crate) command: EncodedCommand,
    pub(crate) answer: AnswerSender,
    caller: Caller,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct FairQueue {
    /// The commands in the order in which they came, as long as they need no turns. Then the classes are empty.
    without_turns: VecDeque<QueuedCommand>,
    /// So many commands, or so much work, surely fit into one entry.
    fits: usize,
    classes: [SizeClass; CLASS_LIMITS.len() + 1],
    /// The served work of the class that was served last, before that command.
    served_work: u64,
    next_number: u64,
    len: usize,
    bytes: usize,
    work: usize,
}

/// Commands of about the same size.
#[derive(Debug, Default)]
struct SizeClass {
    users: BTreeMap<u64, UserCommands>,
    /// The next turn of each user, and the number of the command that has got it.
    order: BTreeMap<(u64, u64), u64>,
    /// The users by how many commands they have.
    by_commands: BTreeSet<(usize, u64)>,
    /// The turn that is being served.
    current_turn: u64,
    /// The work that was served so far.
    served_work: u64,
}

/// The commands of one user. There is at least one.
#[derive(Debug, Default)]
struct UserCommands {
    /// Its position in [`SizeClass::order`].
    next: (u64, u64),
    /// By turn, then in the order in which they came.
    commands: BTreeMap<(u64, u64), QueuedCommand>,
    /// The callers of these commands.
    callers: BTreeMap<Caller, CallerTurns>,
    /// The turn of its callers that is being served.
    current_turn: u64,
}

#[derive(Debug, Default)]
struct CallerTurns {
    last_turn: u64,
    /// How many commands of this caller wait.
    commands: usize,
}

/// Whether a command with so much work is in the first class. Only within a class, the commands of a caller keep their order.
pub(crate) fn is_small(work: usize) -> bool {
    work < CLASS_LIMITS[0]
}

/// How many turns a command is worth.
fn turns(command: &EncodedCommand) -> u64 {
    1 + (command.work() / TURN_WORK) as u64
}

impl UserCommands {
    fn push(&mut self, number: u64, queued: QueuedCommand) {
        let caller = self.callers.entry(queued.caller).or_default();
        caller.last_turn = self.current_turn.max(caller.last_turn) + turns(&queued.command);
        caller.commands += 1;
        self.commands.insert((caller.last_turn, number), queued);
    }

    fn remove(&mut self, at: (u64, u64)) -> Option<QueuedCommand> {
        let queued = self.commands.remove(&at)?;
        if let Some(caller) = self.callers.get_mut(&queued.caller) {
            caller.commands -= 1;
            if caller.commands == 0 {
                self.callers.remove(&queued.caller);
            }
        }
        Some(queued)
    }
}

impl SizeClass {
    fn index_of(command: &EncodedCommand) -> usize {
        CLASS_LIMITS.iter().take_while(|limit| command.work() >= **limit).count()
    }

    /// How many commands the user with the most has.
    fn most_commands(&self) -> usize {
        self.by_commands.last().map_or(0, |(commands, _)| *commands)
    }

    fn push(&mut self, number: u64, queued: QueuedCommand) {
        let name = queued.caller.user();
        let user = self.users.entry(name).or_default();
        let commands = user.commands.len();
        if commands == 0 {
            user.next = (self.current_turn + turns(&queued.command), number);
            self.order.insert(user.next, name);
        }
        self.by_commands.remove(&(commands, name));
        self.by_commands.insert((commands + 1, name));
        user.push(number, queued);
    }

    /// The command whose turn is next.
    fn first(&self) -> Option<&QueuedCommand> {
        let (_, name) = self.order.first_key_value()?;
        Some(self.users.get(name)?.commands.first_key_value()?.1)
    }

    fn pop_first(&mut self) -> Option<QueuedCommand> {
        let ((turn, _), name) = self.order.first_key_value().map(|(next, name)| (*next, *name))?;
        self.current_turn = turn;
        let user = self.users.get_mut(&name)?;
        let (at, _) = user.commands.first_key_value()?;
        let at = *at;
        user.current_turn = at.0;
        self.remove(name, at)
    }

    /// Removes the last command of the user who has the most.
    fn pop_last(&mut self) -> Option<QueuedCommand> {
        let (_, name) = *self.by_commands.last()?;
        let (at, _) = self.users.get(&name)?.commands.last_key_value()?;
        self.remove(name, *at)
    }

    fn remove(&mut self, name: u64, at: (u64, u64)) -> Option<QueuedCommand> {
        let user = self.users.get_mut(&name)?;
        let commands = user.commands.len();
        let removed = user.remove(at)?;
        self.by_commands.remove(&(commands, name));
        let Some((next, queued)) = user.commands.first_key_value() else {
            self.order.remove(&user.next);
            self.users.remove(&name);
            return Some(removed);
        };
        self.by_commands.insert((commands - 1, name));
        if user.next.0 <= self.current_turn {
            // It has had its turn.
            self.order.remove(&user.next);
            user.next = (self.current_turn + turns(&queued.command), next.1);
            self.order.insert(user.next, name);
        }
        Some(removed)
    }
}

impl FairQueue {
    /// An entry of the log has capacity for at least `fits` commands, and as much work.
    pub(crate) fn new(fits: usize) -> Self {
        Self { fits, ..Self::default() }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The size of all commands.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The work of all commands.
    pub(crate) fn work(&self) -> usize {
        self.work
    }

    pub(crate) fn push(&mut self, caller: Caller, command: EncodedCommand, answer: AnswerSender) {
        let (has_turns, work) = (self.len > self.without_turns.len(), command.work());
        self.len += 1;
        self.bytes += command.bytes().len();
        self.work += work;
        self.without_turns.push_back(QueuedCommand { command, answer, caller });
        if has_turns || !is_small(work) || self.len.max(self.work) > self.fits {
            self.give_turns();
        }
    }

    fn give_turns(&mut self) {
        while let Some(queued) = self.without_turns.pop_front() {
            self.give_turn(queued);
        }
    }

    fn give_turn(&mut self, queued: QueuedCommand) {
        let class = &mut self.classes[SizeClass::index_of(&queued.command)];
        if class.users.is_empty() {
            // A class cannot save up turns while it has no commands.
            class.served_work = class.served_work.max(self.served_work.saturating_sub(CREDIT_WORK));
        }
        class.push(self.next_number, queued);
        self.next_number += 1;
    }

    /// The classes whose next command `is_wanted`.
    fn classes_with_next(&self, is_wanted: impl Fn(&EncodedCommand) -> bool) -> impl Iterator<Item = usize> {
        (0..self.classes.len())
            .filter(move |class| self.classes[*class].first().is_some_and(|next| is_wanted(&next.command)))
    }

    /// Whether [`FairQueue::next_if`] would return a command.
    pub(crate) fn has_next(&self, is_wanted: impl Fn(&EncodedCommand) -> bool) -> bool {
        match self.without_turns.front() {
            Some(first) => is_wanted(&first.command),
            None => self.classes_with_next(is_wanted).next().is_some(),
        }
    }

    /// Removes the next command that `is_wanted`. Only the first command of each class is considered.
    pub(crate) fn next_if(&mut self, is_wanted: impl Fn(&EncodedCommand) -> bool) -> Option<QueuedCommand> {
        if let Some(first) = self.without_turns.pop_front_if(|first| is_wanted(&first.command)) {
            self.removed(&first);
            return Some(first);
        }
        let index = self.classes_with_next(is_wanted).min_by_key(|class| self.classes[*class].served_work)?;
        let class = &mut self.classes[index];
        let next = class.pop_first()?;
        self.served_work = class.served_work;
        class.served_work += COMMAND_COST + next.command.work() as u64;
        self.removed(&next);
        Some(next)
    }

    /// Removes the last command of the user who has the most.
    pub(crate) fn pop_last(&mut self) -> Option<AnswerSender> {
        self.give_turns();
        let last = self.classes.iter_mut().max_by_key(|class| class.most_commands())?.pop_last()?;
        self.removed(&last);
        Some(last.answer)
    }

    /// Removes all commands. Returns their callers, in the order of their turns.
    pub(crate) fn drain(&mut self) -> Vec<AnswerSender> {
        self.remove_all(|_| true)
    }

    /// Removes all commands that are `not_wanted`. Returns their callers, in the order of their turns.
    pub(crate) fn remove_all(&mut self, not_wanted: impl Fn(&EncodedCommand) -> bool) -> Vec<AnswerSender> {
        self.give_turns();
        let all = std::mem::replace(self, Self::new(self.fits));
        let mut answers = Vec::with_capacity(all.len);
        for mut class in all.classes {
            while let Some(QueuedCommand { command, answer, caller }) = class.pop_first() {
                if not_wanted(&command) {
                    answers.push(answer);
                } else {
                    self.push(caller, command, answer);
                }
            }
        }
        answers
    }

    fn removed(&mut self, queued: &QueuedCommand) {
        self.len -= 1;
        self.bytes -= queued.command.bytes().len();
        self.work -= queued.command.work();
    }
}
