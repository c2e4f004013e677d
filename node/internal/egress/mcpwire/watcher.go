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
)

// Watcher finds the response in the body that answers one request. The body is a JSON object, or a stream of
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

// scanner reads the members of one JSON-RPC message that decide the outcome. It does not validate the message.
type scanner struct {
	depth    int
	inString bool
	escaped  bool

	text     [16]byte // the start of the last string; longer than any that matters
	textSize int

	member  string // the current key of the message
	field   string // the current key of its result
	outcome Outcome
}

// next reads one byte, and returns the outcome if that ends a response.
func (s *scanner) next(b byte) Outcome {
	if s.inString {
		s.nextInString(b)
		return Unanswered
	}
	switch b {
	case '"':
		s.inString = true
		s.textSize = 0
	case ':':
		s.enterKey()
	case ',':
		s.field = ""
	case 't':
		if s.inResult() && s.field == "isError" {
			s.outcome = ToolFailed
		}
	case '{', '[':
		s.open()
	case '}', ']':
		s.depth--
		if s.depth == 0 {
			return s.outcome
		}
	}
	return Unanswered
}

func (s *scanner) inResult() bool { return s.depth == 2 && s.member == "result" }

func (s *scanner) lastString() string { return string(s.text[:s.textSize]) }

func (s *scanner) nextInString(b byte) {
	if b == '"' && !s.escaped {
		s.inString = false
		if s.inResult() && s.field == "resultType" && s.lastString() == "input_required" {
			s.outcome = InputRequired
		}
		return
	}
	s.escaped = b == '\\' && !s.escaped
	if s.textSize < len(s.text) {
		s.text[s.textSize] = b
		s.textSize++
	}
}

func (s *scanner) enterKey() {
	if s.depth == 1 {
		s.member = s.lastString()
	} else if s.inResult() {
		s.field = s.lastString()
	}
}

func (s *scanner) open() {
	s.depth++
	switch {
	case s.inResult():
		s.outcome = Completed
	case s.depth == 2 && s.member == "error":
		s.outcome = RPCFailed
	}
}
