package report

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
)

// The formats of a report.
const (
	HTML = "html"
	JSON = "json"
	// Evidence is JSON with the members of a Works With Agents evidence response, and at most MaxEvidence actions
	// in each list.
	Evidence = "evidence"
)

// MaxEvidence limits the actions in a list of the format Evidence.
const MaxEvidence = 1000

// Config defines the scope and inputs of a report.
type Config struct {
	Regulation string    // a regulation, article or pack, as people write it; if empty, the report covers every pack
	Fleet      string    // empty selects all fleets
	From, To   time.Time // range of submission times
	Proofs     int       // only the first Proofs actions include inclusion proofs
	Checkpoint []byte    // signed checkpoint that the export covers
	Keys       string    // unused: a reader must get the keys from a trusted source, not from the report
	Packs      []api.RulePack
	Dir        string // directory for temporary files; defaults to the system's temporary directory
	Format     string // html (default) or json
	// Export is the name of the export's file. The report records it, so that verification can find the export.
	// Packs then count only if the log has the digest of their text.
	Export string

	version int // of the format; only verification builds an older one
}

// Summary holds the totals of a report.
type Summary struct {
	Records                           uint64 // audit records read and hashed
	Actions, Refused, Approved, Lacks int
	Changes                           int  // changes of controls
	Gaps                              int  // periods in which a fleet had no pack
	Unchecked                         int  // actions in those periods
	Partial                           bool // the export withholds the records of other fleets
}

// Issuer holds what a node adds to a report.
type Issuer struct {
	// Sees reports whether the reader may see a fleet. It is nil if the reader may see all.
	Sees func(fleet string) bool
	// Hides reports whether the reader may not see a record, although it may see its fleet. It may be nil.
	Hides func(*ledger.Record) bool
	// Fleet is the fleet that the reader is restricted to, if any. It need not appear in the log.
	Fleet string
	// Seal records a report's digest in the audit log and returns the JSON of that record's proof. It is nil if
	// the cluster cannot do that yet.
	Seal func(digest [32]byte) ([]byte, error)
}

// Write reads an audit log export and writes an unsigned report to out. It fails if the export does not
// match the checkpoint, and with a [*ScopeError] if the log has no such regulation or fleet.
func Write(out io.Writer, export io.Reader, c Config) (Summary, error) {
	return Issue(out, export, c, Issuer{})
}

// Issue is like Write, for a node that reads its own log. It writes nothing until the report is complete.
func Issue(out io.Writer, export io.Reader, c Config, by Issuer) (sum Summary, err error) {
	c.version = cmp.Or(c.version, currentVersion)
	text, _, _ := strings.Cut(string(c.Checkpoint), "\n\n")
	cp, err := proof.ParseCheckpoint(text + "\n")
	if err != nil {
		return sum, err
	}
	dir, err := os.MkdirTemp(c.Dir, "quorate-report")
	if err != nil {
		return sum, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	s := newScan(&c, &by, export, &cp, dir)
	defer s.close()
	if err := s.run(); err != nil {
		return sum, err
	}
	d := &document{scan: s, sealed: by.Seal != nil, missing: shortfalls{}, unrecorded: shortfalls{}}
	if d.title, err = s.title(); err != nil {
		return sum, err
	}
	if err = d.writeRows(); err != nil {
		return sum, err
	}
	write := d.writePage
	if c.isJSON() {
		write = d.writeJSON
	}
	if by.Seal == nil {
		return d.sum, write(out)
	}
	whole, err := s.tempFile("report")
	if err == nil {
		err = write(whole)
	}
	if err != nil {
		return sum, err
	}
	return d.sum, seal(out, whole, c.isJSON(), by.Seal)
}

func (c *Config) isJSON() bool { return c.Format == JSON || c.Format == Evidence }

// document is a report whose records have been read.
type document struct {
	*scan
	title               string
	sealed              bool
	sum                 Summary
	gaps                []*gap
	weakened            int        // the actions that only a removed pack selects
	missing, unrecorded shortfalls // the evidence that actions lack, and that their records do not mention
	ruled, unchecked    *rowFile   // the actions in scope, and the others that ran without a pack
}

// rowFile holds the rendered rows of one table.
type rowFile struct {
	*spool
	rows int
}

// spool is a temporary file that is written, and then read from its start.
type spool struct {
	*bufio.Writer
	file *os.File
}

func (s *spool) reader() (*io.SectionReader, error) {
	if err := s.Flush(); err != nil {
		return nil, err
	}
	size, err := s.file.Seek(0, io.SeekCurrent)
	return io.NewSectionReader(s.file, 0, size), err
}

// writeRows renders every action and computes the totals.
func (d *document) writeRows() error {
	ruled, err1 := d.tempFile("ruled")
	unchecked, err2 := d.tempFile("unchecked")
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	d.ruled, d.unchecked = &rowFile{spool: ruled}, &rowFile{spool: unchecked}
	if err := d.sorter.each(d.add); err != nil {
		return err
	}
	d.gaps = d.history.reportedGaps()
	d.sum.Records, d.sum.Changes, d.sum.Gaps, d.sum.Partial = d.records, len(d.history.changes), len(d.gaps), d.partial
	for _, g := range d.gaps {
		d.sum.Unchecked += g.Actions
	}
	return nil
}

func (d *document) add(a *action) (err error) {
	inScope := d.actionInScope(a)
	g := d.history.gapOf(a, inScope)
	removed := ""
	if !inScope && g == nil {
		if removed = d.escaped(a); removed == "" {
			return nil
		}
		inScope = true
		d.weakened++
	}
	r, into := a.row(d.c.version), d.unchecked
	r.Derived, r.RemovedPack = d.scope.derived(a, r.Articles), removed
	if d.c.version >= 3 {
		r.Derived = slices.DeleteFunc(r.Derived, func(full string) bool {
			return slices.ContainsFunc(r.Articles, func(bare string) bool { return abbreviates(bare, full) })
		})
	}
	if g != nil {
		g.Actions, r.Unchecked = g.Actions+1, true
	}
	if inScope && d.c.version >= 5 {
		d.scope.checkEvidence(a, &r)
		d.missing.add(r.Missing, r.Task)
		d.unrecorded.add(r.Unrecorded, r.Task)
	}
	if inScope {
		into = d.ruled
		d.sum.Actions++
		d.sum.Refused += count(r.refused)
		d.sum.Approved += count(len(r.Approvers) > 0)
		d.sum.Lacks += count(len(r.Findings)+len(r.Missing) > 0 || r.Unchecked || removed != "")
	}
	if d.ruled.rows+d.unchecked.rows < d.c.Proofs {
		if r.Proofs, err = d.prove(a); err != nil {
			return err
		}
	}
	if into.rows++; d.c.isJSON() {
		return d.appendJSON(into, &r, a)
	}
	_, err = fmt.Fprintf(into, "%s%s%s%s\n", rowStart, r.Proofs, rowMiddle, r.html())
	return err
}

func count(yes bool) int {
	if yes {
		return 1
	}
	return 0
}

// Period parses a year, month or day into a time range. The default is the month of now.
func Period(s string, now time.Time) (from, to time.Time, err error) {
	if s == "" {
		s = now.UTC().Format("2006-01")
	}
	for i, form := range []string{"2006", "2006-01", "2006-01-02"} {
		if from, err = time.Parse(form, s); err == nil {
			return from, from.AddDate([]int{1, 0, 0}[i], []int{0, 1, 0}[i], []int{0, 0, 1}[i]), nil
		}
	}
	return from, to, fmt.Errorf("period %.40q: want 2026, 2026-11 or 2026-11-30", s)
}
