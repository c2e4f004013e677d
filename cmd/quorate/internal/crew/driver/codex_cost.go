package driver

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// maxSearches limits the searches for a session file while the turn runs. Each lists all sessions.
const maxSearches = 50

type codexUsage struct {
	In         uint64 `json:"input_tokens"` // includes the two cache counts
	CacheRead  uint64 `json:"cached_input_tokens"`
	CacheWrite uint64 `json:"cache_write_input_tokens"`
	Out        uint64 `json:"output_tokens"` // includes reasoning
}

func (u codexUsage) tokens() Tokens {
	return Tokens{In: u.In - min(u.In, u.CacheRead+u.CacheWrite), CacheRead: u.CacheRead, CacheWrite: u.CacheWrite, Out: u.Out}
}

// codexRecord is a line of a session file.
type codexRecord struct {
	Type      string
	Timestamp string
	Payload   struct {
		Model  string
		Thread string      `json:"thread_id"`
		Usage  codexUsage  // of one response
		Total  *codexUsage `json:"thread_token_usage"`
		// Older versions write only this, after the response's tool calls.
		Info struct {
			Usage codexUsage  `json:"last_token_usage"`
			Total *codexUsage `json:"total_token_usage"`
		}
	}
}

// codexSession follows the session file of a thread.
type codexSession struct {
	thread, path string
	searches     int
	offset       int64
	lines        jsonLines
}

// read parses the new part of the file. Errors leave it unread, which makes the cost unknown.
func (f *codexSession) read(home string, final bool) {
	if f.path == "" && conversationID().MatchString(f.thread) && (final || f.searches < maxSearches) {
		f.searches++
		if found, _ := fs.Glob(os.DirFS(home), "sessions/*/*/*/rollout-*-"+f.thread+".jsonl"); len(found) > 0 {
			f.path = filepath.Join(home, found[len(found)-1])
		}
	}
	if file, err := os.Open(f.path); err == nil {
		defer file.Close()
		n, _ := io.Copy(&f.lines, io.NewSectionReader(file, f.offset, 1<<62))
		f.offset += n
	}
}

// codexCost determines a turn's cost. The stream has the conversation's tokens only at its end, so
// the session files are read as well. The meter holds the tokens that were already charged.
type codexCost struct {
	bill
	home, model, tier string
	start             time.Time
	charged           Tokens // of the conversation, without its subagents
	earlier           bool   // the lines being read belong to earlier turns
	changed           bool
	main              codexSession
	subagents         map[string]*codexSession
}

func newCodexCost(ctx context.Context, t Turn, c codexConfig, price PriceFunc) *codexCost {
	x := &codexCost{bill: newBill(ctx, price), home: codexHome(t.Env), tier: c.Tier, start: time.Now().Truncate(time.Millisecond), subagents: map[string]*codexSession{}}
	x.setThread(t.Conversation)
	var m Tokens
	if _, err := fmt.Sscanf(t.Meter, "%d %d %d %d", &m.In, &m.Out, &m.CacheRead, &m.CacheWrite); err == nil && t.Conversation != "" {
		x.charged.advance(m)
	}
	x.earlier = true
	x.read(false)
	x.earlier, x.model = false, cmp.Or(c.Model, x.model)
	return x
}

// setThread starts to follow a conversation from its beginning, unless it is the current one.
func (x *codexCost) setThread(id string) {
	if id != x.main.thread {
		x.main, x.charged = codexSession{thread: id, lines: jsonLines{line: x.mainLine}}, Tokens{}
	}
}

func (x *codexCost) mainLine(line []byte) {
	var r codexRecord
	if !decodeLine(line, &r) {
		return
	}
	p := &r.Payload
	if p.Model != "" && (r.Type == "turn_context" || p.Total != nil) {
		x.model = shortLine(p.Model)
	}
	if total := cmp.Or(p.Total, p.Info.Total); total != nil {
		if added := x.charged.advance(total.tokens()); !x.earlier {
			x.charge(x.model, added, max(p.Usage.In, p.Info.Usage.In))
		}
	}
}

// addSubagents follows the threads of subagents, which the conversation's totals leave out.
func (x *codexCost) addSubagents(threads []string) {
	for _, id := range threads {
		if x.subagents[id] != nil || id == x.main.thread {
			continue
		}
		if len(x.subagents) >= maxSubagents || !conversationID().MatchString(id) {
			x.incomplete = true
			continue
		}
		x.subagents[id] = &codexSession{thread: id, lines: jsonLines{line: func(line []byte) {
			var r codexRecord
			if !decodeLine(line, &r) || r.Type != "token_usage_record" || r.Payload.Thread != id { // a fork copies its parent's records
				return
			}
			if at, err := time.Parse(time.RFC3339, r.Timestamp); err != nil || !at.Before(x.start) {
				x.charge(shortLine(cmp.Or(r.Payload.Model, x.model)), new(Tokens).advance(r.Payload.Usage.tokens()), r.Payload.Usage.In)
			}
		}}}
	}
}

func (x *codexCost) charge(model string, t Tokens, prompt uint64) {
	t.Prompt, t.Tier = prompt, x.tier
	x.changed = x.add(model, t) || x.changed
}

// read charges the new responses in the session files, and reports whether there were any.
func (x *codexCost) read(final bool) bool {
	x.changed = false
	x.main.read(x.home, final)
	for _, f := range x.subagents {
		f.read(x.home, final)
		x.incomplete = x.incomplete || final && f.path == ""
	}
	return x.changed
}

// settle charges the tokens in the stream's last line that no session file has shown.
func (x *codexCost) settle(total *codexUsage) {
	x.main.read(x.home, true)
	if total == nil {
		return
	}
	t := total.tokens()
	if x.main.path == "" && !t.continues(x.charged) {
		x.charged = Tokens{} // the total did not grow, so this version counts each run from zero
	}
	x.charge(x.model, x.charged.advance(t), 0)
}

// continues reports whether t can be a running total that was at earlier before.
func (t Tokens) continues(earlier Tokens) bool {
	return t.input() >= earlier.input() && t.Out >= earlier.Out && t.input()+t.Out > earlier.input()+earlier.Out
}

func (x *codexCost) usage() Usage {
	u := x.bill.usage()
	u.Meter = fmt.Sprintf("%d %d %d %d", x.charged.In, x.charged.Out, x.charged.CacheRead, x.charged.CacheWrite)
	return u
}
