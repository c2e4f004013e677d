package mcpwire

// Outcome is how a server has answered a tool call.
type Outcome uint8

// The outcomes.
const (
	Unanswered    Outcome = iota // no whole response has arrived
	Completed                    // the tool has returned a result
	ToolFailed                   // the result has isError
	RPCFailed                    // the response is a JSON-RPC error
	InputRequired                // the server needs input, with which the client repeats the call
	JobStarted                   // the result is a task handle
	JobNotice                    // the message is no response, but a notification of a job's status
)

// Statuses of a job, which MCP calls a task.
const (
	JobWorking   = "working"
	JobCompleted = "completed"
	JobFailed    = "failed"
	JobCancelled = "cancelled"
)

// Report describes a server's message.
type Report struct {
	Outcome Outcome
	IsRPC   bool // it has the member jsonrpc, which the errors of a gateway lack
	Code    int  // of a JSON-RPC error

	JobID     string
	JobStatus string // JobFailed also if the job has completed with a tool error
}

// NotStarted reports whether the message is an error that precedes execution. [CodeInvalidParams] is not, because the
// TypeScript SDK also returns it for a tool's invalid result.
func (r Report) NotStarted() bool {
	switch r.Code {
	case codeParseError, codeInvalidRequest, codeMethodNotFound, codeHeaderMismatch, codeMissingCapability, codeUnsupportedVersion, codeURLElicitation:
		return true
	}
	return false
}

// Watcher finds the first response or notification of a job in a body. The body is a JSON object, or a stream of
// server-sent events (SSE), which may first carry the server's notifications and requests.
type Watcher struct {
	Stream bool // the body is a stream of events

	outcome Outcome
	message scanner

	column  int  // bytes of the current line, up to the length of dataField
	ignored bool // the line is not a data field
	afterCR bool
}

const dataField = "data:"

// Feed reads the next bytes. It returns the outcome as soon as the last byte of the response is among them.
func (w *Watcher) Feed(p []byte) Outcome {
	for _, b := range p {
		if w.outcome != Unanswered {
			break
		}
		if !w.Stream || w.isData(b) {
			w.outcome = w.message.next(b)
		}
	}
	return w.outcome
}

// Report describes the message whose outcome Feed has returned.
func (w *Watcher) Report() Report { return w.message.report(w.outcome) }

// isData follows the lines of a stream, and reports whether b belongs to an event's data.
func (w *Watcher) isData(b byte) bool {
	endsCRLF := w.afterCR && b == '\n'
	w.afterCR = b == '\r'
	switch {
	case endsCRLF:
	case b == '\r' || b == '\n':
		if w.column == 0 { // an empty line ends the event
			w.message = scanner{}
		}
		w.column = 0
		w.ignored = false
	case w.column < len(dataField):
		w.ignored = w.ignored || b != dataField[w.column]
		w.column++
	default:
		return !w.ignored
	}
	return false
}
