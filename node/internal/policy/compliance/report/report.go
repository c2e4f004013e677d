package report

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

// Config defines the scope and inputs of a report.
type Config struct {
	Regulation string    // the regulation's common name; if empty, the report covers every evaluated pack
	Fleet      string    // empty selects all fleets
	From, To   time.Time // range of submission times
	Proofs     int       // only the first Proofs actions include inclusion proofs
	Checkpoint []byte    // signed checkpoint that the export covers
	Keys       string    // signers' public keys, one per line
	Packs      []api.RulePack
	Dir        string // directory for temporary files; defaults to the system's temporary directory

	partial bool // the export withholds the records of other fleets
}

// Summary holds the totals of a report.
type Summary struct {
	Records                           uint64 // audit records read and hashed
	Actions, Refused, Approved, Lacks int
}

// Write reads an audit log export and writes the report to out. It fails if the export does not
// match the checkpoint.
func Write(out io.Writer, export io.Reader, c Config) (sum Summary, err error) {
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
	s := scan{c: &c, in: bufio.NewReaderSize(export, 1<<20), cp: &cp, sorter: sorter{dir: dir, from: c.From.UnixMilli(), to: c.To.UnixMilli()}}
	s.sorter.wanted = s.inScope
	defer s.close()
	for _, p := range c.Packs {
		if compliance.Covers(p.Name, c.Regulation) || compliance.Covers(p.Regulation, c.Regulation) {
			s.packs = append(s.packs, p.Name)
		}
	}
	if err := s.run(dir); err != nil {
		return sum, err
	}
	rows, err := os.Create(dir + "/rows")
	if err != nil {
		return sum, err
	}
	defer rows.Close()
	w := bufio.NewWriterSize(rows, 1<<20)
	sum.Records = s.records
	err = s.sorter.each(func(a *action) error {
		r := a.row()
		sum.Actions++
		sum.Refused += count(r.refused)
		sum.Approved += count(len(r.approved) > 0)
		sum.Lacks += count(len(r.lacks) > 0)
		proofs := ""
		if sum.Actions <= c.Proofs {
			if proofs, err = s.prove(a); err != nil {
				return err
			}
		}
		_, err := fmt.Fprintf(w, "%s%s%s%s\n", rowStart, proofs, rowMiddle, r.html())
		return err
	})
	if err = errors.Join(err, w.Flush()); err != nil {
		return sum, err
	}
	if _, err = rows.Seek(0, io.SeekStart); err != nil {
		return sum, err
	}
	return sum, c.page(out, rows, &sum)
}

func count(yes bool) int {
	if yes {
		return 1
	}
	return 0
}
