package driver

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"

	acp "github.com/coder/acp-go-sdk"
)

const (
	// maxACPLine limits a message from an agent.
	maxACPLine = 16 << 20
	// maxACPQueue limits the messages that an agent has not read yet.
	maxACPQueue = 1024
)

var errACPExited = errors.New("the agent exited")

// acpMessage is a JSON-RPC request, notification or response.
type acpMessage struct {
	ID     json.RawMessage   `json:"id"`
	Method string            `json:"method"`
	Params json.RawMessage   `json:"params"`
	Result json.RawMessage   `json:"result"`
	Error  *acp.RequestError `json:"error"`
}

// acpConn is a JSON-RPC client with one request in flight. It handles the agent's messages in order,
// on the caller's goroutine.
//
// The SDK supplies only the types. Its Connection disconnects when 1,024 notifications are queued,
// as a replayed history can cause, or at one long line. It can also lose a response that is directly
// followed by the agent's exit.
type acpConn struct {
	in *bufio.Reader
	// out feeds a goroutine, because an agent may not read while its own write blocks.
	out    chan []byte
	lastID int
	handle func(method string, params json.RawMessage) (result any, err *acp.RequestError)
	log    func(line string)
}

// send queues a message. It is safe for concurrent use.
func (c *acpConn) send(m map[string]any) error {
	m["jsonrpc"] = "2.0"
	b, err := json.Marshal(m)
	if err != nil {
		return err
	}
	select {
	case c.out <- append(b, '\n'):
		return nil
	default:
		return fmt.Errorf("the agent has not read %d messages", maxACPQueue)
	}
}

// call sends a request and decodes its result. The agent's own error is an *acp.RequestError.
func (c *acpConn) call(method string, params, result any) error {
	c.lastID++
	if err := c.send(map[string]any{"id": c.lastID, "method": method, "params": params}); err != nil {
		return err
	}
	for {
		m, err := c.next()
		switch {
		case err != nil:
			return err
		case m.Method != "":
			if err := c.serve(m); err != nil {
				return err
			}
		case m.Error != nil && (m.ID == nil || string(m.ID) == "null"): // it could not parse the request
			return m.Error
		case string(bytes.Trim(m.ID, `"`)) != strconv.Itoa(c.lastID):
			c.log("ignored a response with the unknown ID " + shortLine(string(m.ID)))
		case m.Error != nil:
			return m.Error
		case result == nil:
			return nil
		default:
			if err := json.Unmarshal(m.Result, result); err != nil {
				return fmt.Errorf("invalid response to %s: %w", method, err)
			}
			return nil
		}
	}
}

// serve handles a request or a notification from the agent.
func (c *acpConn) serve(m acpMessage) error {
	result, err := c.handle(m.Method, m.Params)
	if m.ID == nil {
		return nil
	}
	if err != nil {
		return c.send(map[string]any{"id": m.ID, "error": err})
	}
	return c.send(map[string]any{"id": m.ID, "result": result})
}

// next returns the next message. It logs other output, and skips oversized updates.
func (c *acpConn) next() (acpMessage, error) {
	for {
		line, whole, err := c.readLine()
		if err != nil {
			return acpMessage{}, err
		}
		line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte("\ufeff")))
		start := line[:min(len(line), maxLogLine)]
		var m acpMessage
		switch {
		case len(line) == 0:
		case !whole && line[0] == '{' && !bytes.Contains(start, []byte(`"sessionUpdate"`)) && !bytes.Contains(start, []byte(`"session/update"`)):
			return m, fmt.Errorf("a message from the agent exceeds %d bytes", maxACPLine) // one side would wait for it forever
		case !whole:
			c.log(fmt.Sprintf("skipped a line that exceeds %d bytes", maxACPLine))
		case json.Unmarshal(line, &m) == nil && (m.Method != "" || m.Result != nil || m.Error != nil):
			return m, nil
		default:
			c.log(string(bytes.ToValidUTF8(start, []byte("?"))))
		}
	}
}

// readLine returns a line, or only its start if it exceeds maxACPLine.
func (c *acpConn) readLine() (line []byte, whole bool, err error) {
	for size := 0; ; {
		part, err := c.in.ReadSlice('\n')
		if size += len(bytes.TrimSuffix(part, []byte("\n"))); size <= maxACPLine {
			line = append(line, part...)
		}
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
		case err == nil || errors.Is(err, io.EOF) && size > 0:
			return line, size <= maxACPLine, nil
		default:
			return nil, false, errACPExited
		}
	}
}
