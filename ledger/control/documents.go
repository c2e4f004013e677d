package control

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger/internal/rawjson"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Documents are named texts that the cluster stores for its nodes, such as quality gates and
// blueprints. Their content is opaque to the ledger.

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

// DocumentRemove deletes a document.
type DocumentRemove struct{ Name, By string }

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
		return shard.VerbGatePut, shard.VerbGateRemove
	case ClassBlueprint:
		return shard.VerbBlueprintPut, shard.VerbBlueprintRemove
	case ClassRestore:
		return shard.VerbRestorePoint, shard.VerbRestorePoint
	}
	return "", ""
}

func (c *Control) documentPut(x *DocumentPut) shard.Outcome {
	now := &Document{Name: x.Name, Text: x.Text, By: x.By, Millis: c.now}
	verb, _ := now.verbs()
	switch {
	case verb == "" || verb == shard.VerbRestorePoint && c.journal.Rules < shard.Format3 || strings.HasSuffix(x.Name, "/") || len(x.Text) == 0:
		return invalid("a document requires a known class, a name and content")
	case max(len(x.Name), len(x.By)) > wire.MaxNameBytes || len(x.Text) > MaxDocumentBytes:
		return invalidf("a name exceeds %d bytes, or the content exceeds %d bytes", wire.MaxNameBytes, MaxDocumentBytes)
	}
	switch old := c.documents.get(x.Name); {
	case old != nil && bytes.Equal(old.Text, x.Text):
		return shard.Outcome{Replayed: true}
	case old == nil && len(c.Documents(now.class())) >= MaxDocuments:
		return shard.Outcome{Code: shard.MailboxFull, Detail: fmt.Sprintf("the limit of %d documents of class %s is reached", MaxDocuments, now.class())}
	}
	c.documents.put(now)
	c.recordDocument(now, verb, x.By, x.Text)
	return shard.Outcome{}
}

func (c *Control) documentRemove(x *DocumentRemove) shard.Outcome {
	old, o := removableRow(&c.documents, x.Name, x.By, "document")
	if old != nil {
		c.documents.remove(x.Name)
		_, verb := old.verbs()
		c.recordDocument(old, verb, x.By, nil)
	}
	return o
}

func (c *Control) recordDocument(x *Document, verb, by string, text []byte) {
	r := shard.Record{Verb: verb, Actor: by, Detail: wire.Cut(c.journal.RecordText(x.Name), wire.MaxDetailBytes), ResultDigest: wire.Digest(text)}
	if x.class() == ClassGate && c.journal.Rules >= shard.Format3 {
		r.Fleet, r.Capability = gateScope(x.Text)
	}
	c.record(r)
}

func (x *Document) key() string { return x.Name }

func (x *Document) append(dst []byte) []byte {
	return wire.AppendInt(wire.AppendString(wire.AppendBytes(wire.AppendString(dst, x.Name), x.Text), x.By), x.Millis)
}

func (x *Document) read(r *wire.Reader) { *x = Document{r.Str(), r.Bytes(), r.Str(), r.Int()} }

// DocumentSwap replaces or deletes a document if it has not changed since it was read. Otherwise
// the outcome is [shard.Exists].
//
//codec:optional Was
type DocumentSwap struct {
	Name string
	Was  [32]byte // SHA-256 of the stored text; zero: the document must not exist
	Text []byte   // empty: delete the document
	By   string
}

func (c *Control) documentSwap(x *DocumentSwap) shard.Outcome {
	old, _ := c.documents.value(x.Name)
	switch {
	case len(x.Text) > 0 && string(old.Text) == string(x.Text):
		return shard.Outcome{Replayed: true}
	case wire.Digest(old.Text) != x.Was:
		return shard.Outcome{Code: shard.Exists, Detail: fmt.Sprintf("%s was changed by another request", wire.Cut(x.Name, wire.MaxNameBytes))}
	case len(x.Text) == 0:
		return c.documentRemove(&DocumentRemove{Name: x.Name, By: x.By})
	}
	return c.documentPut(&DocumentPut{Name: x.Name, Text: x.Text, By: x.By})
}

// gateScope returns the fleet and the capability that a gate applies to, for its audit records.
func gateScope(text []byte) (fleet, capability string) {
	fleet, _ = rawjson.DecodeString(rawjson.MemberOf(text, `"fleet_id"`))
	if capability, _ = rawjson.DecodeString(rawjson.MemberOf(text, `"capability"`)); capability == "" {
		capability = "*:*"
	}
	return fleet, capability
}
