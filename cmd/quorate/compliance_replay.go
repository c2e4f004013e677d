package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type replayCmd struct {
	apiFlags `embed:""`
	File     string `arg:"" optional:"" help:"Rule pack to replay: a YAML file, or - for standard input."`
	Weights  string `placeholder:"FILE" help:"Replay agent ranking weights instead: a YAML file with the keys rank-success, rank-load and rank-trust."`
	Gate     string `placeholder:"FILE" help:"Replay a quality gate instead: a JSON file in the format of quorate submit --gate. Its fleet_id and capability select the tasks."`
	Period   string `placeholder:"2026-11" help:"Year, month or day to replay. Default: the last seven days."`
	Fleet    string `help:"Filter by fleet."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

// replay evaluates the audit log against alternative rules.
type replay struct {
	noun, header string // noun for the summary line, and table header
	read         func(context.Context, *client.Client, api.AuditFilter) error
	differences  func() []node.ComplianceDifference
}

// Run prints the decisions that would differ under the alternative rules.
func (c *replayCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	r, err := c.rules(con.in)
	if err != nil {
		return usageError{err}
	}
	f := api.AuditFilter{FleetID: c.Fleet, From: time.Now().UTC().AddDate(0, 0, -7), Shard: -1}
	if c.Period != "" {
		if f.From, f.To, err = period(c.Period, time.Now()); err != nil {
			return usageError{err}
		}
	}
	if err := r.read(ctx, cl, f); err != nil || c.JSON {
		return asJSON(con, map[string]any{"differences": r.differences()}, err)
	}
	r.print(con.out)
	return nil
}

// maxDifferences limits the table's rows, since there can be many pairs of agents.
const maxDifferences = 100

func (r *replay) print(w io.Writer) {
	var rows [][]string
	same, more := 0, 0
	for _, d := range r.differences() {
		switch {
		case d.Same:
			same += d.Count
		case len(rows) == maxDifferences:
			more++
		default:
			rows = append(rows, []string{strconv.Itoa(d.Count), dash(d.Then), d.Now, dash(d.Rule), dash(d.Unknown), d.Action, d.Task})
		}
	}
	if len(rows) > 0 {
		table(w, r.header, rows)
	}
	if more > 0 {
		say(w, "%d less frequent differences omitted; use --json to see all\n", more)
	}
	say(w, "%d %s would be decided the same way\n", same, r.noun)
}

// rules loads the rule pack, weights or gate to replay.
func (c *replayCmd) rules(in io.Reader) (*replay, error) {
	given := 0
	for _, name := range []string{c.File, c.Weights, c.Gate} {
		if name != "" {
			given++
		}
	}
	if given != 1 {
		return nil, errors.New("specify exactly one of a rule pack, --weights FILE or --gate FILE")
	}
	name := cmp.Or(c.File, c.Weights, c.Gate)
	text, err := readText(in, name)
	if err != nil {
		return nil, err
	}
	var r *replay
	switch {
	case c.Weights != "":
		r, err = replayWeights(text)
	case c.Gate != "":
		r, err = replayGate(text)
	default:
		r, err = replayPack(text)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return r, nil
}

// records returns a function that streams audit records with the given verb to add.
func records(add func(*api.Record), verb string) func(context.Context, *client.Client, api.AuditFilter) error {
	return func(ctx context.Context, cl *client.Client, f api.AuditFilter) error {
		f.Verb = verb
		return cl.Export(ctx, f, func(x api.Record) error { add(&x); return nil })
	}
}

func replayPack(text []byte) (*replay, error) {
	r, err := node.NewComplianceReplay(text)
	if err != nil {
		return nil, err
	}
	return &replay{noun: "actions", header: "ACTIONS THEN WOULD-BE RULE NOT-RECORDED FIRST TASK", read: records(r.Add, ""), differences: r.Differences}, nil
}

// weightKeys are the configuration keys of the ranking weights.
var weightKeys = []string{"rank-success", "rank-load", "rank-trust"}

func replayWeights(text []byte) (*replay, error) {
	values, err := configValues(bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if !slices.Contains(weightKeys, key) {
			return nil, fmt.Errorf("unknown weight %q: want %s", key, strings.Join(weightKeys, ", "))
		}
	}
	if len(values) == 0 {
		return nil, fmt.Errorf("no weights found: want %s", strings.Join(weightKeys, ", "))
	}
	var w [3]float64
	for i, key := range weightKeys {
		if v, ok := values[key]; ok {
			if w[i], err = strconv.ParseFloat(fmt.Sprint(v), 64); err != nil {
				return nil, fmt.Errorf("%s: %q is not a number", key, fmt.Sprint(v))
			}
		}
	}
	r, err := node.NewRankingReplay(w[0], w[1], w[2])
	if err != nil {
		return nil, err
	}
	return &replay{noun: "sampled leases", header: "LEASES THEN WOULD-BE DECIDED-BY NOT-RECORDED FIRST TASK", read: records(r.Add, "compliance"), differences: r.Differences}, nil
}

func replayGate(text []byte) (*replay, error) {
	g, err := node.NewGateReplay(text)
	if err != nil {
		return nil, err
	}
	r := &replay{noun: "results", header: "RESULTS THEN WOULD-BE GATE NOT-KEPT FIRST TASK", differences: g.Differences}
	r.read = func(ctx context.Context, cl *client.Client, f api.AuditFilter) error {
		if err := records(g.Add, "")(ctx, cl, f); err != nil {
			return err
		}
		if n, of := g.Drawn(); n < of {
			r.noun = fmt.Sprintf("of %d results, sampled at random from %d,", n, of)
		}
		return g.Judge(ctx, func(ctx context.Context, id string) (*api.Task, error) {
			t, err := cl.Task(ctx, id, 0)
			if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "task_not_found" {
				return nil, nil
			}
			return &t, err
		})
	}
	return r, nil
}
