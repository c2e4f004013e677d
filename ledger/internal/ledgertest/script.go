package ledgertest

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/cockroachdb/datadriven"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Script is the state of a golden script that does not depend on its state machine.
type Script struct {
	Cold    *MemCold
	Journal *MemJournal
	Args    map[string]string
	Index   uint64
	Now     int64
	Meta    []byte
	shown   int // records printed
}

func NewScript() Script {
	return Script{Cold: NewMemCold(), Journal: new(MemJournal), Now: 1000}
}

var longRuns = regexp.MustCompile("x{40,}")

// Shorten abbreviates the long values in a directive's output.
func Shorten(out string) string {
	return longRuns.ReplaceAllStringFunc(out, func(m string) string { return fmt.Sprintf("<%d x>", len(m)) })
}

// FormatOutcome returns an outcome as one line.
func FormatOutcome(o shard.Outcome, label func(shard.TaskID) string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s", o.Code)
	if !o.ID.IsZero() {
		fmt.Fprintf(&b, " %s", label(o.ID))
	}
	if o.State != 0 {
		fmt.Fprintf(&b, " %s epoch=%d", o.State, o.Epoch)
	}
	if o.Replayed {
		b.WriteString(" replayed")
	}
	if o.Detail != "" {
		fmt.Fprintf(&b, ": %s", o.Detail)
	}
	b.WriteString("\n")
	return b.String()
}

func (s *Script) Parse(d *datadriven.TestData) {
	s.Args = map[string]string{}
	for _, a := range d.CmdArgs {
		s.Args[a.Key] = strings.Join(a.Vals, ",")
	}
	s.Now = s.Num("now", s.Now)
}

func (s *Script) Num(name string, otherwise int64) int64 {
	v, ok := s.Args[name]
	if !ok {
		return otherwise
	}
	n, err := strconv.ParseInt(v, 10, 64)
	if err != nil {
		panic(err)
	}
	return n
}

func (s *Script) Has(name string) bool { _, ok := s.Args[name]; return ok }

func (s *Script) Text(name, otherwise string) string {
	if v, ok := s.Args[name]; ok {
		if n, long := strings.CutPrefix(v, "long:"); long {
			k, _ := strconv.Atoi(n)
			return strings.Repeat("x", k)
		}
		return v
	}
	return otherwise
}

// List splits a parenthesized argument.
func (s *Script) List(name string) []string {
	if s.Args[name] == "" {
		return nil
	}
	return strings.Split(s.Args[name], ",")
}

func OrNone(s string) string {
	if s == "" {
		return "none"
	}
	return s
}

// Records formats the records written since the last call.
func (s *Script) Records(label func(shard.TaskID) string) string {
	var b strings.Builder
	for _, j := range s.Journal.Records[s.shown:] {
		if j[0] == wire.RecordVersion1 {
			j = j[:len(j)-wire.HashSize]
		}
		r, err := shard.DecodeRecord(j)
		if err != nil {
			panic(err)
		}
		fmt.Fprintf(&b, "record %d at %d: %s", r.Seq, r.TimeMillis, r.Verb)
		if !r.Task.IsZero() {
			fmt.Fprintf(&b, " %s %s/%s %s %s -> %s attempt=%d", label(r.Task), r.Fleet, r.Capability, r.Guarantee, OrNone(r.From.String()), r.To, r.Attempt)
		}
		if r.Task.IsZero() && r.Capability != "" {
			fmt.Fprintf(&b, " %s/%s", r.Fleet, r.Capability)
		}
		for _, f := range []struct{ name, value string }{{"agent", r.Agent}, {"actor", r.Actor}, {"stolen-from", r.StolenFrom}, {"detail", r.Detail},
			{"approver", r.Approver}, {"session", r.Session}, {"classification", r.Classification}, {"regulations", strings.Join(r.Regulations, ",")},
			{"pack", r.Pack}, {"evidence", r.Evidence}} {
			if f.value != "" {
				fmt.Fprintf(&b, " %s=%q", f.name, f.value)
			}
		}
		for _, f := range []struct {
			name  string
			value int64
		}{{"epoch", int64(r.Epoch)}, {"assigned", r.AssignedMillis}, {"started", r.StartedMillis}} {
			if f.value != 0 {
				fmt.Fprintf(&b, " %s=%d", f.name, f.value)
			}
		}
		if r.Code != shard.OK {
			fmt.Fprintf(&b, " code=%s", r.Code)
		}
		if r.RequestDigest != ([32]byte{}) {
			fmt.Fprintf(&b, " request=%x", r.RequestDigest[:4])
		}
		if r.ResultDigest != ([32]byte{}) {
			fmt.Fprintf(&b, " result=%x", r.ResultDigest[:4])
		}
		if r.ParamsDigest != ([32]byte{}) {
			fmt.Fprintf(&b, " params=%x", r.ParamsDigest[:4])
		}
		if r.FromLoad|r.ToLoad != 0 {
			fmt.Fprintf(&b, " loads=%d,%d", r.FromLoad, r.ToLoad)
		}
		for i, id := range []shard.TaskID{r.Parent, r.VerifyTask, r.RollbackTask} {
			if !id.IsZero() {
				fmt.Fprintf(&b, " %s=%s", []string{"parent", "verify", "rollback"}[i], label(id))
			}
		}
		b.WriteString("\n")
	}
	s.shown = len(s.Journal.Records)
	return b.String()
}
