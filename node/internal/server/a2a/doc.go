// Package a2a serves the Agent2Agent (A2A) protocol 1.0 over JSON-RPC.
//
// The server presents the cluster as a single agent whose skills are the capabilities of its
// fleets. An A2A task is a cluster task. The server is stateless, so any node can serve requests
// for any task. Each method declares the operations that it uses, and the caller must be authorized
// for all of them. Messages are deduplicated by ID: a resent message returns the same task.
//
// # Methods
//
//   - SendMessage waits until the task finishes or needs input or approval, unless the request sets
//     returnImmediately.
//   - SendStreamingMessage closes when the task finishes or asks for input, but stays open during an approval.
//     SubscribeToTask closes only when the task finishes.
//   - Requests may go to /a2a/, and use protobuf field names such as task_id, enum numbers and URL-safe base64.
//   - A stream reports each state and progress report that it observes. Progress can take 2 s to appear. If
//     several changes follow quickly, it reports only the last.
//   - A task's history has the message that created it, and the last 30 days of replies with their questions.
//     Each shard keeps the latest 4,096 replies, up to 4 MiB.
//   - ListTasks pages through all matching tasks in groups of 1,000, newest group first. Within a group, the
//     most recently changed task comes first. totalSize counts only the tasks examined for the current page.
//   - The agent card lists at most 50 skills, ordered by the number of agents that offer them. Clients may cache
//     it for 30 s. Its URL follows X-Forwarded-Host, X-Forwarded-Proto and X-Forwarded-Prefix.
//   - Errors contain the Quorate error code and hint in data[0].metadata. quota_exceeded has HTTP status 429 and
//     Retry-After.
//
// If no registered agent has the skill, the task is queued in case one registers, and its status message says so
// and lists the skills. If the fleet has other skills, a waiting SendMessage returns that task after 5 s, in the
// state SUBMITTED.
//
// # Progress and requests for input
//
// While a task is WORKING, its status message is the agent's last progress report. A string becomes a text part.
// Any other value becomes a data part, after a text part with its message field or its JSON.
//
// An agent requests input by reporting the progress {"input_required": "Which branch?"}. The platform replies
// with a message that has the taskId, and the reply goes to the agent's inbox, with a suffix on its ID. The
// agent's next progress report clears the request. Other messages with a taskId reach only agents that take
// handoffs, because those agents read their inbox.
//
// A durable task's question (t.ask) is a text part, followed by a data part with its step and schema. Reply with
// one part: text for a string, or data for any JSON. The usual addressee and schema checks apply. For 24 hours,
// a resent messageId cannot answer another question. Push notifications do not show these questions.
//
// # Push notifications
//
//   - A task can have several configurations. The first without an "id" gets the ID "default". A later one
//     without an "id" replaces only one with the same URL.
//   - Notifications are retried like webhook events, but are dropped instead of becoming dead letters. A 410
//     response deletes the configuration. If several changes follow quickly, only the last is sent.
//   - The configuration is deleted when its task finishes, or when the token that created it is revoked,
//     expires, or loses access because the fleet is closed. One that is added to a finished task gets one
//     notification, and stays for up to a minute.
//
// # Tests
//
//   - A plain A2A message starts a task. Tasks and push notifications survive a node failure. Run
//     "go test ./node/internal/server/clustertest -run 'Skill|A2ATask|PushNotifications'".
package a2a
