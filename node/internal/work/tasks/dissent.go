package tasks

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/spec"
)

// maxDissents is the number of rejections in a task's audit log beyond which dissent is no longer recorded.
const maxDissents = 100

type probeKey struct{}

// AsProbe returns a context whose submissions are never recorded as dissent. It is for a server that
// submits again after a conflict.
func AsProbe(ctx context.Context) context.Context { return context.WithValue(ctx, probeKey{}, true) }

// dissentOf returns the record of a request whose field differs from that of the stored task. The record outlasts an
// erasure, so it identifies the request by a MAC, which cannot confirm a guess of its content.
func (n *Tasks) dissentOf(ctx context.Context, x rules.Reused, field string) *task.Refused {
	digest := spec.DeclaredHash(x.Cmd)
	mac := hmac.New(sha256.New, n.CursorKey)
	fmt.Fprintf(mac, "dissent %s %x", x.ID, digest)
	return &task.Refused{ID: x.ID, Agent: api.CallerOf(ctx).Name, Code: ledger.KeyReused, Verb: fmt.Sprintf("submit %x: %s differs", mac.Sum(nil)[:16], field)}
}

// recordDissents writes each record that its task's log does not have yet, so that retries add nothing. It waits
// for the commit, but ignores failures, because the requests are rejected either way.
func (n *Tasks) recordDissents(ctx context.Context, dissents []*task.Refused) {
	if len(dissents) == 0 || ctx.Value(probeKey{}) != nil {
		return
	}
	logged := map[ledger.TaskID][]api.Record{}
	var cmds []ledger.Command
	for _, d := range dissents {
		records, known := logged[d.ID]
		if !known {
			page, err := n.audit.Audit(ctx, api.AuditFilter{TaskID: d.ID.String(), Verb: ledger.VerbRefused, Shard: int(d.ID.Shard()), Limit: maxDissents})
			if err != nil {
				continue
			}
			records = page.Records
		}
		repeated := slices.ContainsFunc(records, func(r api.Record) bool { return r.AgentID == d.Agent && r.Detail == d.Verb })
		if !repeated && len(records) < maxDissents {
			records = append(records, api.Record{AgentID: d.Agent, Detail: d.Verb})
			cmds = append(cmds, d)
		}
		logged[d.ID] = records
	}
	shardOf := func(i int) uint32 { return cmds[i].(*task.Refused).ID.Shard() }
	n.Decide(ctx, cmds, shardOf, func(int, route.CommandResult) {})
}
