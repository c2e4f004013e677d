package report

import (
	"bytes"
	"errors"
	"fmt"
	"html"
	"io"
	"os"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
)

// Verified is the result of verifying a report.
type Verified struct {
	Actions, Bare int // rows of a page with and without proofs
	Records       int
	By            []string // signers of the checkpoint

	// Whole is true if the entire report is proved. Otherwise only the rows with proofs are: rows may have been
	// deleted or added, and everything else may have been changed.
	Whole   bool
	Cluster [16]byte
	Record  string    // SHARD/SEQ of the audit record that has the digest of a signed report
	At      time.Time // of that record
	Export  string    // the export from which an unsigned report was built again
}

// Options say how much of a report must be proved.
type Options struct {
	Keys []string // see [proof.Open]
	Need int
	// Fleet accepts a report that was built from an export of only this fleet's records.
	Fleet string
	// RowsOnly accepts an unsigned page whose rows with proofs match their records.
	RowsOnly bool
	// Export opens the export that an unsigned report was built from. name is the one that the report claims.
	Export func(name string) (*Export, error)
}

// Export is an audit log export with the files that accompany it.
type Export struct {
	io.ReadCloser
	Name       string
	Checkpoint []byte
	Packs      []api.RulePack
}

// ErrUnsigned means that nothing proves a report as a whole.
var ErrUnsigned = errors.New("the report has no signature: it was removed, or an earlier release wrote the report")

// IsPage reports whether start is the beginning of a compliance report.
func IsPage(start []byte) bool {
	return bytes.Contains(start, []byte(`content="`+generatorName)) || bytes.Contains(start, []byte(`"generator":"`+generatorName))
}

// PageStart is the number of leading bytes that IsPage needs.
const PageStart = 256

// Verify verifies a report.
func Verify(report io.Reader, o Options) (v Verified, err error) {
	page, err := os.CreateTemp("", "quorate-verify")
	if err != nil {
		return v, err
	}
	defer func() { err = errors.Join(err, page.Close(), os.Remove(page.Name())) }()
	var signed checkpointReader
	c, err := read(io.TeeReader(report, page), signed.line) // the checkpoint follows the rows, which are read again
	switch {
	case err != nil:
	case c.seal != "":
		err = v.sealed(&c, &o)
	case c.header != nil && c.header.Sealed:
		err = fmt.Errorf("%w: its signature was removed", ErrChanged)
	case o.RowsOnly && !c.isJSON:
	case c.header != nil && o.Export != nil:
		err = v.rebuilt(&c, &o)
	default:
		err = ErrUnsigned
	}
	if err != nil || c.isJSON {
		return v, err
	}
	if _, err := page.Seek(0, io.SeekStart); err != nil {
		return v, err
	}
	err = v.rows(page, &signed, c.header.version(), &o)
	return v, err
}

func (v *Verified) sealed(c *content, o *Options) error {
	r, signed, err := c.open(o.Keys, o.Need)
	if err == nil {
		v.Whole, v.By, v.Cluster, v.Record, v.At = true, signed.By, signed.Cluster, recordID(r), time.UnixMilli(r.TimeMillis).UTC()
	}
	return err
}

// rebuilt builds the report again from its export, and compares the two.
func (v *Verified) rebuilt(c *content, o *Options) error {
	h := c.header
	export, err := o.Export(h.Export)
	if err != nil {
		return err
	}
	defer export.Close()
	signed, err := proof.Open(export.Checkpoint, o.Keys, o.Need)
	if err != nil {
		return err
	}
	config := Config{Regulation: h.Regulation, Fleet: h.Fleet, From: h.From, To: h.To, Proofs: h.Proofs, Checkpoint: export.Checkpoint, Packs: export.Packs, Export: h.Export, version: h.version()}
	if c.isJSON {
		config.Format = JSON
	}
	again, err := os.CreateTemp("", "quorate-verify")
	if err != nil {
		return err
	}
	defer os.Remove(again.Name())
	defer again.Close()
	sum, err := Write(again, export, config)
	if err != nil {
		return err
	}
	if sum.Partial && (o.Fleet == "" || o.Fleet != h.Fleet) {
		return fmt.Errorf("%s withholds records, so it cannot prove that no action is missing; --fleet accepts that for fleet %.80q", export.Name, h.Fleet)
	}
	want, err := read(io.NewSectionReader(again, 0, 1<<62), nil)
	if err == nil && want.digest != c.digest {
		err = fmt.Errorf("%w, or it was not built from %s", ErrChanged, export.Name)
	}
	v.Whole, v.By, v.Cluster, v.Export = err == nil, signed.By, signed.Cluster, export.Name
	return err
}

// rows checks every row that has proofs: its records must be in the signed log, and its text must match them.
func (v *Verified) rows(page io.Reader, signed *checkpointReader, version int, o *Options) error {
	if !signed.ended {
		return errors.New("the report has no checkpoint")
	}
	text := html.UnescapeString(signed.text.String())
	cp, err := proof.Open([]byte(text), o.Keys, o.Need)
	if !v.Whole {
		v.By, v.Cluster = cp.By, cp.Cluster
	} else if err != nil { // the report's own signature vouches for the checkpoint, whose signers may differ
		body, _, _ := strings.Cut(text, "\n\n")
		cp.Checkpoint, err = proof.ParseCheckpoint(body + "\n")
	}
	if err != nil {
		return err
	}
	_, err = read(page, func(line string) error {
		rest, isRow := strings.CutPrefix(line, rowStart)
		proofs, says, _ := strings.Cut(rest, rowMiddle)
		if !isRow || strings.TrimSpace(proofs) == "" {
			v.Bare += count(isRow)
			return nil
		}
		n := v.Actions + v.Bare + 1
		a, err := proved(proofs, &cp.Checkpoint)
		if err != nil {
			return fmt.Errorf("row %d: %w", n, err)
		}
		if now, old := a.row(version), a.rowV1(); version == 1 && old.html() != says || version != 1 && now.html() != underived.ReplaceAllString(says, "") {
			return fmt.Errorf("row %d does not match its records", n)
		}
		v.Actions, v.Records = v.Actions+1, v.Records+len(a.records)
		return nil
	})
	return err
}

// checkpointReader collects the signed checkpoint from the lines of a page.
type checkpointReader struct {
	text           strings.Builder
	started, ended bool
}

func (c *checkpointReader) line(s string) error {
	if rest, is := strings.CutPrefix(s, signedStart); is && !c.started {
		c.started, s = true, rest
	}
	if c.started && !c.ended && c.text.Len() <= 2*proof.MaxCheckpointBytes {
		if s, _, c.ended = strings.Cut(s, signedEnd); !c.ended {
			s += "\n"
		}
		c.text.WriteString(s)
	}
	return nil
}
