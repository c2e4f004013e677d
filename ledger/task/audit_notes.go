package task

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"regexp"
	"strconv"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A note is a caller's reason for a decision about a task. An audit record can never change, so since format 3
// it holds only a reference with the note's digest. The text is a row of the state, which outlives the task's
// retention and is deleted by [Erase].
//
//	'N' 0        the number of the shard's latest note
//	'N' number   task ID, fleet, the number of the task's previous note, salt, text
//	'O' task ID  the number of the task's latest note
const (
	prefixNote     = 'N'
	prefixLastNote = 'O'
)

// MaxNotes is the number of notes that a shard keeps erasable. An older note moves into a [shard.VerbNote] record.
const MaxNotes = 1 << 15

// Note is the text that an audit record refers to.
type Note struct {
	Task  shard.TaskID
	Fleet string
	Salt  [16]byte
	Text  string

	previous uint64
}

// NoteErased replaces the text of a note that no longer exists.
const NoteErased = "[erased]"

var noteReference = regexp.MustCompile(`\[note (\d{1,19}) [0-9a-f]{64}\]`)

// NoteIn returns the reference to a note in a record's Detail or Evidence, or "" if there is none.
func NoteIn(s string) (reference string, number uint64) {
	m := noteReference.FindStringSubmatch(s)
	if m == nil {
		return "", 0
	}
	number, _ = strconv.ParseUint(m[1], 10, 64) // 19 digits fit
	return m[0], number
}

// WithoutNote returns a record's Detail or Evidence without its reference to a note.
func WithoutNote(s string) string { return noteReference.ReplaceAllLiteralString(s, "") }

// Reference returns the text that the note's record holds. It includes the SHA-256 of the salt and the text.
func (n *Note) Reference(number uint64) string {
	sum := sha256.Sum256(append(n.Salt[:len(n.Salt):len(n.Salt)], n.Text...))
	return fmt.Sprintf("[note %d %s]", number, hex.EncodeToString(sum[:]))
}

func noteKey(number uint64) payloadKey {
	k := payloadKey{prefixNote}
	binary.BigEndian.PutUint64(k[1:], number)
	return k
}

func lastNoteKey(id shard.TaskID) payloadKey {
	k := payloadKey{prefixLastNote}
	copy(k[1:], id[:])
	return k
}

// noteCount spares a shard without notes from reading the checkpoint.
type noteCount struct {
	last uint64 // the number of the latest note
	cold bool   // the checkpoint may have notes
}

func (t *Tasks) loadNoteCount() (err error) {
	t.notes.cold = true
	t.notes.last, err = t.readNumber(noteKey(0))
	t.notes.cold = t.notes.last > 0
	return err
}

func (t *Tasks) readNoteRow(key payloadKey) ([]byte, error) {
	if !t.notes.cold {
		b, _ := t.store.payloads.lookup(key)
		return b, nil
	}
	return t.store.get(key)
}

// readNumber reads a row that holds one number. A missing row is 0.
func (t *Tasks) readNumber(key payloadKey) (uint64, error) {
	b, err := t.readNoteRow(key)
	if b == nil || err != nil {
		return 0, err
	}
	r := wire.NewReader(b)
	n := r.Uint()
	return n, r.End()
}

// FindNote returns a note, or nil if it no longer exists. old reports that the note, unless it was erased first,
// has moved into a [shard.VerbNote] record.
func (t *Tasks) FindNote(number uint64) (n *Note, old bool, err error) {
	if n, err = t.readNote(number); n != nil || err != nil {
		return n, false, err
	}
	return nil, number+MaxNotes <= t.notes.last, nil
}

func (t *Tasks) readNote(number uint64) (*Note, error) {
	if number == 0 {
		return nil, nil
	}
	b, err := t.readNoteRow(noteKey(number))
	if b == nil || err != nil {
		return nil, err
	}
	return decodeNote(b)
}

func (n *Note) encode() []byte {
	row := wire.AppendUint(wire.AppendString(append([]byte(nil), n.Task[:]...), n.Fleet), n.previous)
	return wire.AppendString(append(row, n.Salt[:]...), n.Text)
}

func decodeNote(b []byte) (*Note, error) {
	n, r := new(Note), wire.NewReader(b)
	r.Fixed(n.Task[:])
	n.Fleet, n.previous = r.Str(), r.Uint()
	r.Fixed(n.Salt[:])
	n.Text = r.Text()
	return n, r.End()
}

// note returns the form of a reason for a record about e. text must be redacted and bounded.
func (t *Tasks) note(e *entry, text string) string {
	if text == "" || t.journal.Rules < shard.Format3 {
		return text
	}
	t.notes.last++
	number := t.notes.last
	if number > MaxNotes {
		t.retireNote(number - MaxNotes)
	}
	n := Note{Task: e.id, Fleet: e.class.fleet, Text: text}
	seed := wire.AppendUint(append([]byte(nil), e.spec...), number) // Apply has no randomness, but Erase destroys these bytes
	if e.x != nil {
		seed = append(seed, e.x.Terms.Salt[:]...)
	}
	sum := sha256.Sum256(seed)
	n.Salt = [16]byte(sum[:])
	n.previous = mustRead(t.readNumber(lastNoteKey(e.id)))
	t.store.put(noteKey(number), n.encode())
	t.rowCounts.byPrefix[prefixNote]++
	t.store.put(noteKey(0), wire.AppendUint(nil, number))
	t.store.put(lastNoteKey(e.id), wire.AppendUint(nil, number))
	return n.Reference(number)
}

// reason is note for text as the caller gave it.
func (t *Tasks) reason(e *entry, text string) string { return t.note(e, t.recordText(text)) }

// cancelReason is reason for a cancellation. The ledger's own reasons need no note.
func (t *Tasks) cancelReason(e *entry, c *Cancel) string {
	if c.By == "ledger" {
		return t.recordText(c.Reason)
	}
	return t.reason(e, c.Reason)
}

// retireNote moves a note into the audit log, where the retention of records applies to it.
func (t *Tasks) retireNote(number uint64) {
	n := mustRead(t.readNote(number))
	if n == nil {
		return
	}
	t.store.put(noteKey(number), nil)
	t.rowCounts.byPrefix[prefixNote]--
	if mustRead(t.readNumber(lastNoteKey(n.Task))) == number {
		t.store.put(lastNoteKey(n.Task), nil)
	}
	t.journal.Write(&shard.Record{Verb: shard.VerbNote, Index: t.index, TimeMillis: t.now, Task: n.Task, Fleet: n.Fleet,
		Detail: fmt.Sprintf("note %d, salt %x", number, n.Salt), Evidence: n.Text})
}

// eraseNotes deletes a task's notes. If it had any, it returns the task's fleet.
func (t *Tasks) eraseNotes(id shard.TaskID) (fleet string, found bool) {
	last := mustRead(t.readNumber(lastNoteKey(id)))
	for number := last; ; {
		n := mustRead(t.readNote(number))
		if n == nil {
			break
		}
		key := noteKey(number)
		t.store.put(key, nil)
		t.rowCounts.byPrefix[prefixNote]--
		t.store.payloads.notePurged(key[:], key[:])
		number, fleet = n.previous, n.Fleet
	}
	if last > 0 {
		t.store.put(lastNoteKey(id), nil)
	}
	return fleet, last > 0
}
