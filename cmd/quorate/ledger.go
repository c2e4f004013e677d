package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type ledgerCmd struct {
	Log        ledgerLogCmd        `cmd:"" help:"Show audit records."`
	Verify     ledgerVerifyCmd     `cmd:"" help:"Verify an export or proof offline, or verify and compare the nodes' audit logs."`
	Export     ledgerExportCmd     `cmd:"" help:"Export audit records as JSON Lines, including the hashed bytes."`
	Prove      ledgerProveCmd      `cmd:"" help:"Print an audit record with its inclusion proof."`
	Checkpoint ledgerCheckpointCmd `cmd:"" help:"Create a signed audit checkpoint."`
	Erase      ledgerEraseCmd      `cmd:"" help:"Permanently erase a finished task's payload. The audit log keeps its digests."`
	Retention  retentionCmd        `cmd:"" help:"Show or set retention for finished tasks, idempotency keys and audit records."`
	Archive    ledgerArchiveCmd    `cmd:"" help:"Archive expired audit records and list the archives."`
	Keys       ledgerKeysCmd       `cmd:"" help:"Print the public keys that verify checkpoints."`
}

type recordFilter struct {
	apiFlags   `embed:""`
	Agent      string `help:"Filter by agent."`
	Task       string `help:"Filter by task."`
	Verb       string `help:"Filter by audit verb, such as submit or approve."`
	Fleet      string `help:"Filter by fleet."`
	From       string `help:"Start time (RFC 3339)."`
	To         string `help:"End time (RFC 3339, exclusive)."`
	Guarantee  string `help:"Filter by guarantee level."`
	Regulation string `help:"Filter by regulation reference."`
	Session    string `help:"Filter by session."`
	Can        string `placeholder:"ACTION:TARGET" help:"Filter by capability."`
	Shard      int    `default:"-1" help:"Filter by shard; -1 means all shards."`
}

func (c *recordFilter) filter() (api.AuditFilter, error) {
	f := api.AuditFilter{AgentID: c.Agent, TaskID: c.Task, Verb: c.Verb, FleetID: c.Fleet, GuaranteeLevel: c.Guarantee, Shard: c.Shard,
		RegulationRef: c.Regulation, SessionID: c.Session}
	var err error
	if f.Action, f.Target, err = capability(c.Can); err != nil {
		return f, err
	}
	for _, t := range []struct {
		in  string
		out *time.Time
	}{{c.From, &f.From}, {c.To, &f.To}} {
		if t.in != "" {
			if *t.out, err = time.Parse(time.RFC3339, t.in); err != nil {
				return f, usageError{err}
			}
		}
	}
	return f, nil
}

type ledgerLogCmd struct {
	recordFilter `embed:""`
	onePage      `embed:""`
	Stale        bool `help:"Read the node's local copy, which may be stale. Works without a quorum."`
}

// Run shows records.
func (c *ledgerLogCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	f, err := c.filter()
	if err != nil {
		return err
	}
	f.Limit, f.Cursor = c.Limit, c.Cursor
	if c.Stale {
		ctx = api.WithStale(ctx)
	}
	p, err := cl.Audit(ctx, f)
	if err != nil || c.JSON {
		return asJSON(con, p, err)
	}
	printList(con.out, "RECORD TIME VERB TASK CHANGE WHO EPOCH CODE DETAIL", p.Records, func(r api.Record) []string {
		change := r.To
		if r.From != "" && r.From != r.To {
			change = r.From + "→" + r.To
		}
		who := cmp.Or(r.AgentID, r.Actor)
		if r.Verb == "cancel" && r.AgentID != "" && r.Actor != "" { // show both the canceller and the agent that lost the task
			who = r.Actor + ", " + r.AgentID
		}
		return []string{fmt.Sprintf("%d/%d", r.Shard, r.Seq), r.Time.Format("2006-01-02T15:04:05.000Z"), r.Verb, dash(r.TaskID), dash(change),
			dash(who), strconv.FormatUint(r.Epoch, 10), dash(r.Code), short(r.Detail, 50)}
	})
	printArchived(con, p.Archived)
	printNextCursor(con, p.NextCursor)
	return nil
}

type ledgerExportCmd struct {
	recordFilter `embed:""`
	Out          string `short:"o" placeholder:"FILE" help:"Write the whole log to FILE, plus FILE.checkpoint and FILE.keys for offline verification."`
}

// Run exports records.
func (c *ledgerExportCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	f, err := c.filter()
	if err != nil {
		return err
	}
	if c.Out != "" {
		if f != (api.AuditFilter{Shard: -1}) {
			return usageError{errors.New("--out exports the whole log so that it can be verified; remove the filters")}
		}
		return c.exportWhole(ctx, con, cl)
	}
	if f == (api.AuditFilter{Shard: -1}) {
		in, err := cl.AuditExport(ctx, "")
		if err != nil {
			return err
		}
		defer in.Close()
		_, err = io.Copy(con.out, in)
		return err
	}
	archived, err := cl.Archived(ctx)
	if err != nil {
		return err
	}
	printArchived(con, archived.Archived)
	e := json.NewEncoder(con.out)
	return cl.Export(ctx, f, func(r api.Record) error { return e.Encode(r) })
}

type ledgerVerifyCmd struct {
	apiFlags   `embed:""`
	File       string `arg:"" optional:"" help:"Export, archive, proof or report to verify offline. Without it, the nodes recompute their Merkle trees and the results are compared."`
	Checkpoint string `placeholder:"FILE" help:"Signed checkpoint. Default: FILE.checkpoint, or the one embedded in the proof."`
	Keys       string `placeholder:"FILE" help:"Trusted public keys, one per line. Default: FILE.keys."`
	Signatures int    `help:"Number of signatures required. Default: a majority of the keys."`
	All        bool   `help:"Verify every cluster member, not only the nodes in --api."`
	JSON       bool   `name:"json" help:"Print JSON."`
}

// Run verifies a file offline, or asks each node to verify its audit log and prints the first bad
// record of each shard. It fails if two nodes have different histories.
func (c *ledgerVerifyCmd) Run(ctx context.Context, con console) error {
	if c.File != "" {
		return c.offline(con)
	}
	if c.All {
		if err := c.members(ctx); err != nil {
			return err
		}
	}
	all, unreachable, err := c.verifyNodes(ctx)
	if err != nil {
		return err
	}
	if c.JSON {
		if err := printJSON(con.out, map[string]any{"nodes": all}); err != nil {
			return err
		}
	} else {
		var rows [][]string
		for _, v := range all {
			for _, h := range v.Heads {
				state := paint(con.out, green, "ok")
				for _, b := range v.Bad {
					if b.Shard == h.Shard {
						state = paint(con.out, red, fmt.Sprintf("bad at record %d: %s", b.Seq, b.Reason))
					}
				}
				rows = append(rows, []string{v.NodeID, strconv.Itoa(int(h.Shard)), strconv.FormatUint(h.Size, 10), short(h.Hash, 20), state})
			}
		}
		table(con.out, "NODE SHARD RECORDS HEAD STATE", rows)
	}
	err = compareLedgers(all, func(node int, shard uint32, size uint64) (api.LedgerHead, error) {
		one := c.apiFlags
		one.API = []string{c.API[node]}
		return withClient(one, func(cl *client.Client) (api.LedgerHead, error) { return cl.LedgerHeadAt(ctx, shard, size) })
	})
	if err == nil && len(unreachable) > 0 {
		return api.Errorf(503, 7, "not_all_verified", api.RetryLater, "no response from %s; the other nodes agree", strings.Join(unreachable, ", ")).
			WithHint("retry when those nodes are up")
	}
	return err
}

// verifyNodes asks each node to verify its audit log. It leaves only the nodes that responded in c.API.
func (c *ledgerVerifyCmd) verifyNodes(ctx context.Context) (all []api.LedgerVerification, unreachable []string, err error) {
	var answered []string
	for _, url := range c.API {
		one := c.apiFlags
		one.API = []string{url}
		v, bad := withClient(one, func(cl *client.Client) (api.LedgerVerification, error) { return cl.VerifyLedger(ctx) })
		switch {
		case errors.Is(bad, client.ErrNoAnswer) && ctx.Err() == nil:
			unreachable, err = append(unreachable, url), bad
		case bad != nil:
			return nil, nil, bad
		default:
			all, answered = append(all, v), append(answered, url)
		}
	}
	if len(all) > 0 {
		err = nil
	}
	c.API = answered
	return all, unreachable, err
}

// members sets c.API to the addresses of all cluster members.
func (c *ledgerVerifyCmd) members(ctx context.Context) error {
	v, err := withClient(c.apiFlags, func(cl *client.Client) (api.Cluster, error) { return cl.Cluster(ctx) })
	if err != nil {
		return err
	}
	c.API = nil
	for _, n := range v.Nodes {
		if n.Role == "member" {
			c.API = append(c.API, n.APIAddr)
		}
	}
	return nil
}
