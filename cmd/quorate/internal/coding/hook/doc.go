// Package hook handles the hook events of coding agents and git's pre-commit hook. It reserves the
// files that a session edits, protects other agents' uncommitted work from its commands, checks
// those commands against the fleet's rules, and represents its work as a task that can be handed off.
//
// Each event runs in a new process, so a session's state is in a locked file in the user's cache
// directory. An error or an unreachable cluster never blocks an edit. A command that a rule may cover fails
// closed: it then needs the user's permission (effect.go).
//
// One function, conflicts, decides whether another agent holds a file. A session takes a file from
// another one only with proof, read under that session's lock, that it is dead or that the file has no
// uncommitted change and expects none. A dead session's files are saved in a snapshot first.
//
// # Refusals
//
// While another agent holds a file:
//
//   - An edit tool, or a shell write such as "sed -i", "cat >", mv or "rm -r" on a parent directory:
//     Refused.
//   - "git reset --hard", clean, restore, "checkout -- PATH", stash, add or commit: Refused if the command
//     would touch the holder's uncommitted changes in this working tree, including those that it has staged.
//   - "git clean -x", -X or -ff, "stash --all", "submodule update --force", deinit or foreach,
//     --recurse-submodules or submodule.recurse: The same, for the ignored files, submodules and nested
//     repositories that the command reaches.
//   - A change of branch, such as "git switch" or "git checkout -b": Refused while the holder has
//     uncommitted changes in this working tree.
//   - "quorate hook restore": Refused if it would replace the holder's uncommitted content. Restoring a
//     file that is clean, empty or missing is allowed.
//
// A refusal names the holder, its reason, the expiry time and the command that frees the file: "quorate
// reservation release --id ID". Symbolic links are resolved first, including dangling links and links to
// the repository. Hard links are not detected.
//
// Subagents share their session's reservations, and neither block nor are blocked by the main
// conversation. If the events carry a subagent ID, as those of Claude Code and opencode do, a subagent is
// refused the files of another running subagent.
//
// # Renewal and release
//
// An edit renews its file. The end of a reply renews all of the session's files, and so do prompts and
// tool calls, at most every 3 minutes.
// A file is never released between the hook's approval of an edit and the write.
//
// Only the same user's sessions on the same host can release a file early for its holder, because they
// need the holder's state file and login.
//
// Antigravity calls the hook only before edits and commands, so its files are released only when another
// agent finds them committed, when it exits or when they expire.
//
// The Codex CLI runs all conversations in one daemon, and its events do not identify the terminal, so the
// hook looks for codex processes in the conversation's directory. If there are several, or the last reply
// was interrupted, the previous conversation keeps its files until Codex ends it, about a minute after
// /new or /quit.
//
// # Session tasks
//
// New sessions in the repository are notified of open session tasks. Such a task is closed by "quorate
// task cancel TASK", after a week, or when its changes are committed or discarded or its working tree is
// removed. The next session that starts or commits on that host detects the last case. If everything was
// already committed at a usage limit, the task stays open until the next commit.
//
// Claude Code reports a usage limit through a hook. "claude -p" may kill that hook, and "quorate connect"
// omits it from project settings or if claude is not in PATH. The hook therefore also looks for the limit
// in the last 256 KiB of the transcript when the session ends.
//
// # A single agent
//
// In a repository without another agent, open task or known pitfall, a session starts without a briefing.
// The hook tells the model its agent ID when it first calls a Quorate tool under another name. The Git
// hook does not warn you when you commit that agent's files after its reply.
//
// When such a session ends, its uncommitted changes stay in the working tree, and its task is cancelled
// without an error. The task stays open in these cases:
//
//   - Another agent is active in the repository.
//   - Claude Code reached its usage limit.
//   - The agent exited or crashed in the middle of a reply, and you have connected more than one agent.
//     Leaving Claude Code with /exit or /clear does not count.
//
// # Messages
//
// The model sees each message and each handoff offer once, at the first of these events:
//
//   - Claude Code and Codex: a prompt, before an edit, shell command or Quorate tool, or the end of an
//     answer, after which the agent continues.
//   - Gemini CLI: a prompt, after an edit or command, or the end of an answer, after which the agent
//     continues.
//   - opencode: a prompt, or before an edit, shell command or Quorate tool.
//   - Cursor: after an edit or command.
//
// A message is redacted, labelled with its sender, and marked as read. One that exceeds 4 KiB is truncated
// and stays in the inbox. The hook reads the inbox in parallel with its other requests. After a failure,
// tool calls skip the inbox for 30 seconds.
//
// # Approvals
//
// An approval is bound to:
//
//   - The exact command line, including its variable assignments and secrets. Not bound: The session or
//     the vendor, so it survives a restart.
//   - The host and the directory, after cd and options such as "git -C", "make -C" and "npm --prefix". Not
//     bound: Variables that are already in the agent's environment.
//   - That directory's commit (HEAD) and branch before the line starts, and those of any other working
//     tree in which the command names a path (input.repositories). Not bound: Other uncommitted changes.
//   - The content of the local script, "make -f" file or SQL files that the command names (input.files);
//     above 4 MiB, the size and modification time. Not bound: Files that it does not name, such as
//     Makefile and package.json.
//
// A line gets one task for each verb and directory. It runs only when all are approved. A task that the
// model declares with declare_effect, or claims, does not let a command through the hook. Use that tool
// for effects that are not shell commands.
//
// The stored line is redacted. The rules evaluate the unredacted line without storing it, and the
// idempotency key contains its PBKDF2 digest. If redaction hides a shell operator, the description starts
// with a warning.
//
// # Outcomes of approved commands
//
// The task's state follows from the agent's report:
//
//   - "make deploy" or "make deploy && echo ok" exits with 0: completed.
//   - Another exit status, none, a timeout, an interruption or a move to the background: unknown.
//   - A hidden exit status: "make deploy || true", "make deploy | tee log", "make deploy &": unknown.
//   - The turn or session ends without a result, for example because you declined the agent's own
//     permission prompt: unknown; a late success still completes it.
//   - The agent is killed: unknown when the 24-hour lease expires, or at once with "quorate task cancel
//     TASK".
//
// The source of the exit status differs by agent:
//
//   - Claude Code: PostToolUse and PostToolUseFailure.
//   - Codex: The transcript, read at PostToolUse. Without one, as with --ephemeral, the outcome is
//     unknown.
//   - Gemini CLI: The status lines in AfterTool.
//   - opencode: tool.execute.after.
//   - Cursor: postToolUse and postToolUseFailure.
//   - Antigravity: None, so every outcome is unknown.
//
// "quorate doctor" reports an agent whose settings lack these events.
//
// # Without a cluster
//
//   - If the login has several nodes and one is silent for a second, the hook tries the next. Later
//     events, including edits, start with the node that answered.
//   - The hook caches the fleet's patterns and the verbs that its rules cover. If it has never read the
//     rules, it assumes that they cover every effect.
//   - It reads them at "quorate connect", "quorate compliance bind" and "quorate apply" on this machine,
//     at each session start and prompt, and before a command if 30 seconds have passed.
//   - A command that you allow this way uses up its open request, if it has one. Otherwise it is not
//     recorded in the cluster.
//   - An outcome that cannot be reported is kept for seven days, and is sent at that agent's next session
//     start, turn or checked command.
//   - If the response that starts an approved command is lost, the command is denied and the approval
//     stays valid. The task is running, and other vendors' agents are denied, until the same agent next
//     ends a turn or checks a command.
//
// # Under agent run
//
// If "quorate agent run" starts a connected coding agent, the hook works for the runner's agent and task:
//
//   - It creates no agent or task of its own, and never renews or settles the runner's lease.
//   - It reserves files for the task, until the task ends. Concurrent tasks of one runner block each other like
//     separate agents.
//   - Proxied model calls are charged to the task. With --max above 1, Claude Code, Codex and Gemini CLI name
//     their task in X-Quorate-Task. opencode reads its own token from a file, so its calls are not charged to
//     the task.
//
// A coding agent's token cannot act as the runner. If a coding agent is connected to the same cluster, "agent
// run" therefore stores a token for it in your configuration directory until it exits. With the role admin, it
// creates a token that can act only as --id, and revokes it on exit. With any other role, it stores its own
// token, so give the runner only the role agent.
//
// # Tasks of a session that stops
//
//   - A declared effect or an exactly_once task. On session end: unknown. At the usage limit: unknown; a verifier's
//     "no" is accepted only after 15 minutes.
//   - Another session's task, after it has edited files, committed them all and finished its reply. On session end:
//     completed. At the usage limit: released.
//   - Any other task that it claimed or received, or its session task with an unanswered handoff offer. On session
//     end: released. At the usage limit: released.
//   - Its session task, with uncommitted changes. On session end: released; cancelled for a single agent. At the
//     usage limit: released.
//   - Its session task, with all changes committed. On session end: completed. At the usage limit: released.
//   - Its session task, with discarded changes or none. On session end: cancelled. At the usage limit: released.
package hook
