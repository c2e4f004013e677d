package mcpwire

import (
	"cmp"
	"strconv"
)

// MaxJobIDBytes limits the ID of a job, as a JSON string.
const MaxJobIDBytes = 16 << 10

// member is a place in a JSON-RPC message that the scanner reads.
type member uint8

const (
	ignored member = iota
	root
	version
	method
	params
	failure
	failureCode
	result
	resultType
	resultIsError
	resultMeta
	relatedJob
	relatedJobID
	handle
	jobID
	jobStatus
	jobResult
	jobIsError
	memberCount
)

// children gives the members of each object by key. The deepest object is at maxDepth.
var children = [memberCount]map[string]member{
	root:       {"jsonrpc": version, "method": method, "params": params, "error": failure, "result": result},
	params:     {"taskId": jobID, "status": jobStatus, "result": jobResult},
	failure:    {"code": failureCode},
	result:     {"resultType": resultType, "isError": resultIsError, "_meta": resultMeta, "task": handle, "taskId": jobID, "status": jobStatus, "result": jobResult},
	resultMeta: {"io.modelcontextprotocol/related-task": relatedJob},
	relatedJob: {"taskId": relatedJobID},
	handle:     {"taskId": jobID, "status": jobStatus},
	jobResult:  {"isError": jobIsError},
}

const maxDepth = 4

// scanner reads the members of one JSON-RPC message that decide the outcome. It does not validate the message.
type scanner struct {
	depth    int
	inString bool
	escaped  bool

	enclosing [maxDepth + 1]member // by depth
	current   member               // whose value is being read
	token     []byte               // the start of the last key or scalar

	isObject [memberCount]bool
	scalars  [memberCount]string // as JSON
}

// next reads one byte, and returns the outcome if that ends a message.
func (s *scanner) next(b byte) Outcome {
	if s.inString {
		s.inString = b != '"' || s.escaped
		s.escaped = b == '\\' && !s.escaped
		s.keep(b)
		return Unanswered
	}
	switch b {
	case ' ', '\t', '\r', '\n':
	case ':':
		key, _ := stringOf(s.token)
		s.current = children[s.parent()][key]
		s.token = s.token[:0]
	case ',':
		s.endValue()
	case '{', '[':
		s.open(b == '{')
	case '}', ']':
		s.endValue()
		s.depth = max(s.depth-1, 0)
		if s.depth == 0 {
			return s.outcome()
		}
	default:
		s.inString = b == '"'
		s.keep(b)
	}
	return Unanswered
}

func (s *scanner) parent() member {
	if s.depth > maxDepth {
		return ignored
	}
	return s.enclosing[s.depth]
}

func (s *scanner) keep(b byte) {
	if s.parent() != ignored && len(s.token) < MaxJobIDBytes {
		s.token = append(s.token, b)
	}
}

func (s *scanner) open(isObject bool) {
	opened := s.current
	if !isObject {
		opened = ignored
	} else if s.depth == 0 {
		opened = root
	}
	s.endValue()
	s.isObject[opened] = true
	s.depth++
	if s.depth <= maxDepth {
		s.enclosing[s.depth] = opened
	}
}

func (s *scanner) endValue() {
	if s.current != ignored {
		s.scalars[s.current] = string(s.token)
	}
	s.current = ignored
	s.token = s.token[:0]
}

// text returns a member's string, or "" if it is absent, too long or of another type.
func (s *scanner) text(m member) string {
	value, _ := stringOf([]byte(s.scalars[m]))
	return value
}

func (s *scanner) outcome() Outcome {
	switch {
	case s.isObject[failure]:
		return RPCFailed
	case s.text(method) == "notifications/tasks/status", s.text(method) == "notifications/tasks":
		return JobNotice
	case !s.isObject[result]:
		return Unanswered
	case s.scalars[resultIsError] == "true":
		return ToolFailed
	case s.text(resultType) == "input_required":
		return InputRequired
	case s.text(resultType) == "task", s.isObject[handle] && s.scalars[jobID] != "":
		return JobStarted
	}
	return Completed
}

func (s *scanner) report(outcome Outcome) Report {
	r := Report{Outcome: outcome, IsRPC: s.scalars[version] != "", JobID: cmp.Or(s.text(relatedJobID), s.text(jobID)), JobStatus: s.text(jobStatus)}
	r.Code, _ = strconv.Atoi(s.scalars[failureCode]) // 0 is no code of the protocol
	switch {
	case r.JobStatus != JobCompleted:
	case s.scalars[jobIsError] == "true":
		r.JobStatus = JobFailed
	case s.text(resultType) == "task" && !s.isObject[jobResult]: // only tasks/get will tell whether the tool has failed
		r.JobStatus = JobWorking
	}
	return r
}
