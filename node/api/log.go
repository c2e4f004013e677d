package api

// MaxLogBytes is the size of the log tail kept for each task, and the maximum size of one
// [LogPiece].
const MaxLogBytes = 64 << 10

// LogPiece is the next chunk of an attempt's log output.
type LogPiece struct {
	AgentID string `json:"agent_id"`
	Epoch   uint64 `json:"epoch"`
	Offset  int64  `json:"offset,omitempty" doc:"Byte offset of text in this attempt's output"`
	Text    string `json:"text" doc:"Up to 64 KiB"`
	More    bool   `json:"more_before,omitempty" doc:"True if the agent still has output from before the offset; a node that is missing it responds with the offset to resend from"`
	Last    bool   `json:"last,omitempty" doc:"True if this is the attempt's final chunk"`
	// With a Step, the text goes to the task's stream instead of its log. Offset then counts the text of one Run of
	// that step, and a chunk may be as large as a step's value.
	Step string `json:"step,omitempty"`
	Run  int    `json:"run,omitempty"`
}

// LogKept is the response to a [LogPiece].
type LogKept struct {
	Next int64 `json:"next" doc:"Offset at which the node expects the next chunk"`
}

// TaskLog is the log output of a task's attempts.
type TaskLog struct {
	TaskID   string       `json:"task_id"`
	Attempts []AttemptLog `json:"attempts" doc:"Oldest first"`
	Next     string       `json:"next,omitempty" doc:"Pass as the after parameter to read further output"`
	Ended    bool         `json:"ended" doc:"True if there will be no more output"`
}

// AttemptLog is the retained log output of one attempt.
type AttemptLog struct {
	AgentID string `json:"agent_id"`
	Epoch   uint64 `json:"epoch"`
	Offset  int64  `json:"offset" doc:"Byte offset of text in the attempt's output"`
	Text    string `json:"text"`
	Last    bool   `json:"last,omitempty" doc:"True if the attempt's output is complete"`
}
