package report

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/quorate/quorate/ledger"
)

const (
	sortFiles        = 128      // number of partitions of the report period
	partBytes        = 32 << 20 // record bytes held in memory at once
	maxActionRecords = 64       // maximum records per action
)

// sorter partitions records into files by task creation time, so that tasks can be read back in
// order.
type sorter struct {
	dir      string
	from, to int64
	files    [sortFiles]*part
}

type part struct {
	f     *os.File
	w     *bufio.Writer
	bytes int64
}

func (s *sorter) close() {
	for _, p := range s.files {
		if p != nil {
			p.f.Close()
		}
	}
}

func (s *sorter) add(id ledger.TaskID, body []byte) error {
	i := max(id.Millis()-s.from, 0) * sortFiles / max(s.to-s.from, 1)
	i = min(i, sortFiles-1)
	p := s.files[i]
	if p == nil {
		f, err := os.Create(fmt.Sprintf("%s/part-%d", s.dir, i))
		if err != nil {
			return err
		}
		p = &part{f: f, w: bufio.NewWriterSize(f, 16<<10)}
		s.files[i] = p
	}
	p.bytes += int64(len(body)) + 4
	if _, err := p.w.Write(binary.BigEndian.AppendUint32(nil, uint32(len(body)))); err != nil {
		return err
	}
	_, err := p.w.Write(body)
	return err
}

// action is a task and its relevant records.
type action struct {
	id      ledger.TaskID
	records []*ledger.Record
	bodies  [][]byte
}

// add appends a record. At the limit, it first drops the latest one that repeats an earlier record's content, or
// else the latest, so that the row still has the task's final state.
func (a *action) add(r *ledger.Record, body []byte) {
	if len(a.records) == maxActionRecords {
		drop := len(a.records) - 1
		for i := drop; i > 0; i-- {
			x := a.records[i]
			if slices.ContainsFunc(a.records[:i], func(y *ledger.Record) bool {
				return x.Verb == y.Verb && x.Agent == y.Agent && x.Approver == y.Approver && (x.Verb != ledger.VerbCompliance || x.Detail == y.Detail)
			}) {
				drop = i
				break
			}
		}
		a.records, a.bodies = slices.Delete(a.records, drop, drop+1), slices.Delete(a.bodies, drop, drop+1)
	}
	a.records, a.bodies = append(a.records, r), append(a.bodies, body)
}

// each calls fn for every action, oldest first. A partition larger than partBytes is read in several passes,
// each for a subset of its tasks. Its actions are then sorted only within each pass.
func (s *sorter) each(fn func(*action) error) error {
	for _, p := range s.files {
		if p == nil {
			continue
		}
		if err := p.w.Flush(); err != nil {
			return err
		}
		turns := uint64(p.bytes/partBytes + 1)
		for turn := range turns {
			list, err := s.read(p, turns, turn)
			if err != nil {
				return err
			}
			for _, a := range list {
				if err := fn(a); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (s *sorter) read(p *part, turns, turn uint64) ([]*action, error) {
	if _, err := p.f.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	in, tasks, size := bufio.NewReaderSize(p.f, 256<<10), map[ledger.TaskID]*action{}, make([]byte, 4)
	for {
		if _, err := io.ReadFull(in, size); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		body := make([]byte, binary.BigEndian.Uint32(size))
		if _, err := io.ReadFull(in, body); err != nil {
			return nil, err
		}
		id := ledger.TaskID(body[atTask : atTask+16])
		if x, _ := bloomBits(id); x%turns != turn {
			continue
		}
		r, err := ledger.DecodeRecord(body)
		if err != nil {
			return nil, err
		}
		a := tasks[id]
		if a == nil {
			a = &action{id: id}
			tasks[id] = a
		}
		a.add(r, body)
	}
	list := slices.Collect(maps.Values(tasks))
	slices.SortFunc(list, func(a, b *action) int { return cmp.Or(cmp.Compare(a.id.Millis(), b.id.Millis()), a.id.Compare(b.id)) })
	return list, nil
}
