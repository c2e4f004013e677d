package ledger

import (
	"bytes"
	"fmt"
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
	for _, x := range c.documents.rows {
		if x.class() == class {
			list = append(list, x)
		}
	}
	return list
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
		return invalid("a document requires a known class, a name and content")
	case max(len(x.Name), len(x.By)) > maxNameBytes || len(x.Text) > MaxDocumentBytes:
		return invalidf("a name exceeds %d bytes, or the content exceeds %d bytes", maxNameBytes, MaxDocumentBytes)
	}
	switch old := c.documents.get(x.Name); {
	case old != nil && bytes.Equal(old.Text, x.Text):
		return Outcome{Replayed: true}
	case old == nil && len(c.Documents(now.class())) >= MaxDocuments:
		return Outcome{Code: MailboxFull, Detail: fmt.Sprintf("the limit of %d documents of class %s is reached", MaxDocuments, now.class())}
	}
	c.documents.put(now)
	c.recordDocument(now, verb, x.By, x.Text)
	return Outcome{}
}

func (c *Control) documentRemove(x *DocumentRemove) Outcome {
	old, o := removableRow(&c.documents, x.Name, x.By, "document")
	if old != nil {
		c.documents.remove(x.Name)
		_, verb := old.verbs()
		c.recordDocument(old, verb, x.By, nil)
	}
	return o
}

func (c *Control) recordDocument(x *Document, verb, by string, text []byte) {
	r := Record{Verb: verb, Actor: by, Detail: cut(c.journal.recordText(x.Name), maxDetailBytes), ResultDigest: digest(text)}
	if x.class() == ClassGate && c.journal.rules >= Format3 {
		r.Fleet, r.Capability = gateScope(x.Text)
	}
	c.record(r)
}

func (x *Document) key() string { return x.Name }

func (x *Document) append(dst []byte) []byte {
	return appendInt(appendString(appendBytes(appendString(dst, x.Name), x.Text), x.By), x.Millis)
}

func (x *Document) read(r *reader) { *x = Document{r.string(), r.bytes(), r.string(), r.int()} }

// DocumentSwap replaces or deletes a document if it has not changed since it was read. Otherwise
// the outcome is [Exists].
type DocumentSwap struct {
	Name string
	Was  [32]byte // SHA-256 of the stored text; zero: the document must not exist
	Text []byte   // empty: delete the document
	By   string
}

func (*DocumentSwap) kind() kind { return kindDocumentSwap }

// Append implements Command.
func (c *DocumentSwap) Append(dst []byte) []byte {
	dst = appendHash(appendString(appendHead(dst, kindDocumentSwap), c.Name), &c.Was)
	return appendString(appendBytes(dst, c.Text), c.By)
}

func (c *DocumentSwap) read(r *reader) {
	c.Name = r.string()
	r.hash(&c.Was)
	c.Text, c.By = r.bytes(), r.string()
}

func (c *Control) documentSwap(x *DocumentSwap) Outcome {
	old, _ := c.documents.value(x.Name)
	switch {
	case len(x.Text) > 0 && string(old.Text) == string(x.Text):
		return Outcome{Replayed: true}
	case digest(old.Text) != x.Was:
		return Outcome{Code: Exists, Detail: fmt.Sprintf("%s was changed by another request", cut(x.Name, maxNameBytes))}
	case len(x.Text) == 0:
		return c.documentRemove(&DocumentRemove{Name: x.Name, By: x.By})
	}
	return c.documentPut(&DocumentPut{Name: x.Name, Text: x.Text, By: x.By})
}

// gateScope returns the fleet and the capability that a gate applies to, for its audit records.
func gateScope(text []byte) (fleet, capability string) {
	fleet, _ = decodeString(memberOf(text, `"fleet_id"`))
	if capability, _ = decodeString(memberOf(text, `"capability"`)); capability == "" {
		capability = "*:*"
	}
	return fleet, capability
}
