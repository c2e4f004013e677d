package tasks

import (
	"cmp"
	"context"
	"crypto/hmac"
	"encoding/base64"
	"encoding/json"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// maxCutoffWait limits the wait for a leader's clock to pass its shard's time.
const maxCutoffWait = time.Second

// cutoff is the moment at which a bulk operation's tasks were counted. Clocks differ, so each shard has its own time.
type cutoff struct {
	Millis []int64 `json:"t"` // ledger time, by task shard from 1
	// Estimated is set before format 5, when leaders neither report their time nor check a command against it.
	Estimated bool `json:"e,omitempty"`
	// ByText is set if the filter's search matched no name then. Purging the named tasks must not change its meaning.
	ByText bool `json:"x,omitempty"`
}

func (c *cutoff) of(id ledger.TaskID) int64 { return c.ofShard(id.Shard()) }

// ofShard returns the cutoff for a shard's tasks. A shard that was added later has no task that old.
func (c *cutoff) ofShard(shard uint32) int64 {
	if int(shard) > len(c.Millis) {
		return 0
	}
	return c.Millis[shard-1]
}

func (c *cutoff) covers(id ledger.TaskID, t *api.Task) bool {
	later := func(at *time.Time) bool { return at != nil && at.UnixMilli() > c.of(id) }
	return !later(&t.CreatedAt) && !later(t.RetriedAt) && !later(t.CompletedAt)
}

// resolveSearch gives a filter's search the meaning that it had at the cutoff.
func (c *cutoff) resolveSearch(f *api.TaskFilter) {
	if c.ByText {
		f.Text = cmp.Or(f.Search, f.Text)
	} else {
		f.Name = cmp.Or(f.Search, f.Name)
	}
	f.Search = ""
}

// guard makes a command conditional on its task having been finished since the cutoff.
func (c *cutoff) guard(id ledger.TaskID, command ledger.Command) ledger.Command {
	if c.Estimated {
		return command
	}
	return &task.IfFinished{ByMillis: c.of(id), Command: command}
}

// cutoffOf returns a request's cutoff. Only a dry run gets a new one, because a repeat of the request gets another.
func (n *Tasks) cutoffOf(ctx context.Context, in *BulkInput) (c cutoff, _ error) {
	if in.Body.Cutoff == "" && in.Body.DryRun && in.Cursor == "" {
		resolved, err := n.ResolveSearch(ctx, in.TaskFilter)
		if err != nil {
			return c, err
		}
		c, err = n.newCutoff(ctx)
		c.ByText = resolved.Text != in.Text
		return c, err
	}
	if err := n.openToken("cutoff", in.Body.Cutoff, &c); err != nil || c.Millis == nil {
		return c, problem.BadParameter.Errorf("the cutoff is missing, or not from this cluster").WithHint("begin with a dry run, and pass the cutoff that it returns")
	}
	return c, nil
}

func (n *Tasks) newCutoff(ctx context.Context) (c cutoff, _ error) {
	if n.FormatOf(spec.ControlShard) < ledger.Format5 {
		now := n.LedgerMillis()
		n.awaitClockAfter(now)
		return cutoff{Millis: slices.Repeat([]int64{now}, int(n.Shards())-1), Estimated: true}, nil
	}
	for shard := uint32(1); shard < n.Shards(); shard++ {
		millis, err := route.OnLeader(ctx, n.Router, shard, route.MethodShardTime, shard, n.shardTimeHere)
		if err != nil {
			return c, err
		}
		c.Millis = append(c.Millis, millis)
	}
	return c, nil
}

// shardTimeHere returns a time that separates a shard's past changes from its future ones.
func (n *Tasks) shardTimeHere(ctx context.Context, shard uint32) (millis int64, _ error) {
	m, err := n.CurrentShard(ctx, shard)
	if err != nil {
		return 0, err
	}
	m.View(func(t *task.Tasks) { millis = t.NowMillis() })
	n.awaitClockAfter(millis)
	return millis, nil
}

func (n *Tasks) awaitClockAfter(millis int64) {
	time.Sleep(min(time.Duration(millis+1-n.LedgerMillis())*time.Millisecond, maxCutoffWait))
}

// sealToken encodes a value that a client will send back. The token never starts with a dash, so it can follow a flag.
func (n *Tasks) sealToken(kind string, v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic("tasks: " + err.Error()) // plain fields always marshal
	}
	return base64.RawURLEncoding.EncodeToString(append(b, problem.CursorMAC(n.CursorKey, append([]byte(kind), b...))...))
}

// openToken decodes the result of sealToken. An empty token leaves v unchanged.
func (n *Tasks) openToken(kind, token string, v any) error {
	if token == "" {
		return nil
	}
	b, err := base64.RawURLEncoding.DecodeString(token)
	end := len(b) - problem.CursorMACBytes
	if err != nil || end < 0 || !hmac.Equal(b[end:], problem.CursorMAC(n.CursorKey, append([]byte(kind), b[:end]...))) {
		return problem.BadCursor()
	}
	return json.Unmarshal(b[:end], v)
}
