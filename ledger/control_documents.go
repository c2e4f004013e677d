package ledger

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// Documents are named texts that the cluster stores for its nodes, such as quality gates and
// blueprints. Their content is opaque to the ledger.

const (
	kindDocumentPut kind = iota + 142
	kindDocumentRemove
)

// Document limits.
const (
	MaxDocuments     = 1 << 10 // per class
	MaxDocumentBytes = 64 << 10
)

// Document classes. The class is the part of a name before the slash.
const (
	ClassGate      = "gate"
	ClassBlueprint = "blueprint"
	ClassRestore   = "restore" // the restore history; since Format3
)

// Document is a named text that is opaque to the ledger.
type Document struct {
	Name   string // CLASS/NAME
	Text   []byte
	By     string
	Millis int64
}

func (x *Document) class() string {
	class, _, _ := strings.Cut(x.Name, "/")
	return class
}

// DocumentPut creates or replaces a document.
type DocumentPut struct {
	Name string
	Text []byte
	By   string
}

func (*DocumentPut) kind() kind { return kindDocumentPut }

// Append implements Command.
func (c *DocumentPut) Append(dst []byte) []byte {
	return appendString(appendBytes(appendString(appendHead(dst, kindDocumentPut), c.Name), c.Text), c.By)
}

func (c *DocumentPut) read(r *reader) { c.Name, c.Text, c.By = r.string(), r.bytes(), r.string() }

// DocumentRemove deletes a document.
type DocumentRemove struct{ Name, By string }

func (*DocumentRemove) kind() kind { return kindDocumentRemove }

// Append implements Command.
func (c *DocumentRemove) Append(dst []byte) []byte {
	return appendString(appendString(appendHead(dst, kindDocumentRemove), c.Name), c.By)
}

func (c *DocumentRemove) read(r *reader) { c.Name, c.By = r.string(), r.string() }

// Documents returns the documents of a class, sorted by name. Callers must not modify them.
func (c *Control) Documents(class string) (list []*Document) {
	for _, x := range c.documents {
		if x.class() == class {
			list = append(list, x)
		}
	}
	return list
}

// DocumentChanges returns a counter of changes to documents. Restore resets it.
func (c *Control) DocumentChanges() uint64 { return c.documentChanges }

func (c *Control) documentAt(name string) (int, bool) {
	return slices.BinarySearchFunc(c.documents, name, func(x *Document, name string) int { return strings.Compare(x.Name, name) })
}

// verbs returns the audit verbs for the document's class, or empty strings if the class is unknown.
func (x *Document) verbs() (put, remove string) {
	switch x.class() {
	case ClassGate:
		return VerbGatePut, VerbGateRemove
	case ClassBlueprint:
		return VerbBlueprintPut, VerbBlueprintRemove
	case ClassRestore:
		return VerbRestorePoint, VerbRestorePoint
	}
	return "", ""
}

func (c *Control) documentPut(x *DocumentPut) Outcome {
	now := &Document{Name: x.Name, Text: x.Text, By: x.By, Millis: c.now}
	verb, _ := now.verbs()
	switch {
	case verb == "" || verb == VerbRestorePoint && c.journal.rules < Format3 || strings.HasSuffix(x.Name, "/") || len(x.Text) == 0:
		return invalid("a document needs a class that is known, a name and a text")
	case max(len(x.Name), len(x.By)) > maxNameBytes || len(x.Text) > MaxDocumentBytes:
		return invalid(fmt.Sprintf("a name is too long, or the text has more than %d bytes", MaxDocumentBytes))
	}
	i, known := c.documentAt(x.Name)
	switch {
	case known && bytes.Equal(c.documents[i].Text, x.Text):
		return Outcome{Replayed: true}
	case known:
		c.documents[i] = now
	case len(c.Documents(now.class())) >= MaxDocuments:
		return Outcome{Code: MailboxFull, Detail: fmt.Sprintf("there are %d of class %s, the most there may be", MaxDocuments, now.class())}
	default:
		c.documents = slices.Insert(c.documents, i, now)
	}
	c.documentChanged(now, verb, x.By, x.Text)
	return Outcome{}
}

func (c *Control) documentRemove(x *DocumentRemove) Outcome {
	i, known := c.documentAt(x.Name)
	switch {
	case len(x.By) > maxNameBytes:
		return invalid("the name of who asks is too long")
	case !known:
		return Outcome{Code: NotFound, Detail: "there is no such document"}
	}
	old := c.documents[i]
	c.documents = slices.Delete(c.documents, i, i+1)
	_, verb := old.verbs()
	c.documentChanged(old, verb, x.By, nil)
	return Outcome{}
}

func (c *Control) documentChanged(x *Document, verb, by string, text []byte) {
	c.documentChanges++
	c.touch(rowDocument, x.Name)
	c.record(Record{Verb: verb, Actor: by, Detail: cut(c.journal.recordText(x.Name), maxDetailBytes), ResultDigest: digest(text)})
}

func (x *Document) append(dst []byte) []byte {
	return appendInt(appendString(appendBytes(appendString(dst, x.Name), x.Text), x.By), x.Millis)
}

// documentRow encodes a document's row, or returns nil if it was deleted.
func (c *Control) documentRow(name string, b []byte) []byte {
	if i, ok := c.documentAt(name); ok {
		return c.documents[i].append(b)
	}
	return nil
}

func (c *Control) restoreDocument(r *reader) (name string) {
	x := &Document{Name: r.string(), Text: r.bytes(), By: r.string(), Millis: r.int()}
	c.documents = append(c.documents, x)
	return x.Name
}

// documentDigest returns h unchanged if there are no documents.
func (c *Control) documentDigest(h uint64) uint64 {
	var buf []byte
	for _, x := range c.documents {
		buf = x.append(buf[:0])
		h = hashBytes(h, buf)
	}
	return h
}
