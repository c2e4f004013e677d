package control

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Cluster key rotation has three stages: every member receives the new key, all members sign with
// it, and the old key is retired. The ledger identifies a key by its CA hash and never sees the key
// itself.

// Key rotation limits.
const (
	MaxRekeys     = 8       // rotations that any TLS client can follow from an old CA, and all that are kept before Format7
	maxRekeysKept = 256     // since Format7; their chain must fit in the 256 KiB that Go accepts in a handshake
	maxRekeyDER   = 4 << 10 // bytes per certificate
)

// RekeyStage is the progress of a key rotation. The values are part of the encoding.
type RekeyStage uint8

// The stages of a key rotation.
const (
	RekeySpread RekeyStage = iota + 1 // members receive the new key and accept both
	RekeyUse                          // members sign with the new key and accept both
	RekeyDone                         // the old key is retired
)

// Rekey is a rotation from one cluster CA to the next.
type Rekey struct {
	From, To string // CA hashes
	// Old is the old CA's certificate. Cross is the new CA's certificate, signed by the old CA.
	// Together they let a client that trusts the old CA trust the new one.
	Old, Cross []byte
	Stage      RekeyStage
	By         string
	Millis     int64 // time of the last stage change
}

// RekeyBegin starts a key rotation. It replaces a rotation that is still in RekeySpread.
type RekeyBegin struct {
	From, To   string
	Old, Cross []byte
	By         string
}

// RekeyStep advances a rotation to its next stage. It is proposed once all members are ready.
type RekeyStep struct {
	To    string
	Stage RekeyStage
}

// Rekeys returns the key rotations, oldest first.
func (c *Control) Rekeys() []Rekey {
	h, _ := c.rekeys.value("")
	return slices.Clone(h.list)
}

func (c *Control) rekeyBegin(x *RekeyBegin) shard.Outcome {
	list := c.Rekeys()
	last := len(list) - 1
	switch {
	case x.From == "" || x.To == "" || x.From == x.To || max(len(x.From), len(x.To), len(x.By)) > wire.MaxNameBytes:
		return invalid("a key rotation requires the hashes of the old and the new CA, and they must differ")
	case max(len(x.Old), len(x.Cross)) > maxRekeyDER:
		return invalidf("a CA certificate exceeds %d bytes", maxRekeyDER)
	case last >= 0 && list[last].To == x.To:
		return shard.Outcome{Replayed: true}
	case last >= 0 && list[last].Stage == RekeyUse:
		return shard.Outcome{Code: shard.BadState, Detail: "a key rotation is in progress, and members already sign with the new key; wait until it finishes"}
	case last >= 0 && list[last].Stage == RekeySpread:
		list = list[:last] // no member has signed with the abandoned key
	case len(list) == maxRekeysKept, len(list) == MaxRekeys && c.journal.Rules < shard.Format7:
		list = slices.Delete(list, 0, 1)
	}
	list = append(list, Rekey{From: x.From, To: x.To, Old: x.Old, Cross: x.Cross, Stage: RekeySpread, By: x.By, Millis: c.now})
	c.rekeys.put(&rekeyHistory{list})
	c.record(shard.Record{Verb: shard.VerbClusterRekey, Actor: x.By, Detail: fmt.Sprintf("begun: %s after %s", x.To, x.From)})
	return shard.Outcome{}
}

func (c *Control) rekeyStep(x *RekeyStep) shard.Outcome {
	list := c.Rekeys()
	last := len(list) - 1
	switch {
	case last < 0 || list[last].To != x.To:
		return shard.Outcome{Code: shard.NotFound, Detail: "no rotation to that key is in progress"}
	case x.Stage <= list[last].Stage:
		return shard.Outcome{Replayed: true}
	case x.Stage != list[last].Stage+1 || x.Stage > RekeyDone:
		return shard.Outcome{Code: shard.BadState, Detail: "a key rotation cannot skip a stage"}
	}
	k := &list[last]
	if x.Stage == RekeyDone && c.keyInUse(k.From) {
		return shard.Outcome{Code: shard.BadState, Detail: "some secrets are still encrypted with the old key"}
	}
	k.Stage, k.Millis = x.Stage, c.now
	c.rekeys.put(&rekeyHistory{list})
	c.record(shard.Record{Verb: shard.VerbClusterRekey, Actor: k.By, Detail: map[RekeyStage]string{RekeyUse: "all members have ", RekeyDone: "all members sign with "}[x.Stage] + k.To})
	return shard.Outcome{}
}

// rekeyHistory holds all rotations in one row.
type rekeyHistory struct{ list []Rekey }

func (*rekeyHistory) key() string { return "" }

func (h *rekeyHistory) append(b []byte) []byte {
	b = wire.AppendUint(b, uint64(len(h.list)))
	for _, k := range h.list {
		b = wire.AppendBytes(wire.AppendBytes(wire.AppendString(wire.AppendString(b, k.From), k.To), k.Old), k.Cross)
		b = wire.AppendInt(wire.AppendString(append(b, uint8(k.Stage)), k.By), k.Millis)
	}
	return b
}

func (h *rekeyHistory) read(r *wire.Reader) {
	for range r.Count(7) {
		k := Rekey{From: r.Str(), To: r.Str(), Old: r.Bytes(), Cross: r.Bytes(), Stage: RekeyStage(r.U8()), By: r.Str(), Millis: r.Int()}
		if k.Stage < RekeySpread || k.Stage > RekeyDone {
			r.Fail("unknown key rotation stage")
		}
		h.list = append(h.list, k)
	}
}

// SecretReseal replaces a secret's ciphertext with one encrypted under another cluster key. Name
// is a resource's [ResourceID.SecretName], an outlet's name, which has a slash, or a credential's.
type SecretReseal struct {
	Name   string
	Was    [32]byte // SHA-256 of the old ciphertext; guards against overwriting a newer secret
	Key    string
	Sealed []byte
}

func (c *Control) secretReseal(x *SecretReseal) shard.Outcome {
	switch {
	case x.Key == "" || len(x.Key) > wire.MaxNameBytes || len(x.Sealed) == 0 || len(x.Sealed) > maxSealedBytes:
		return invalidf("re-encryption requires a key hash and a ciphertext of 1 to %d bytes", maxSealedBytes)
	case c.keyRetired(x.Key):
		return shard.Outcome{Code: shard.BadState, Detail: "the secret is encrypted with a retired cluster key"}
	}
	same := func(sealed []byte) bool { return sha256.Sum256(sealed) == x.Was }
	detail := wire.Cut(x.Name+": the same secret, sealed with "+x.Key, wire.MaxDetailBytes)
	if now, ok := c.resources.value(x.Name); ok && now.Key != "" && same(now.Sealed) {
		now.Key, now.Sealed = x.Key, x.Sealed
		c.resources.put(&now)
		c.recordResource(shard.VerbResourcePut, &now, "", ": secret re-encrypted with "+x.Key)
	} else if now, ok := c.outlets.value(x.Name); ok && same(now.Sealed) {
		now.Key, now.Sealed = x.Key, x.Sealed
		c.outlets.put(&now)
		c.record(shard.Record{Verb: shard.VerbOutletPut, Fleet: now.Fleet, Detail: c.journal.RecordText(detail)})
	} else if now, ok := c.credentials.value(x.Name); ok && !strings.Contains(x.Name, "/") && same(now.Sealed) {
		now.Key, now.Sealed = x.Key, x.Sealed
		c.credentials.put(&now)
		c.record(shard.Record{Verb: shard.VerbCredentialPut, Fleet: now.Fleet, Detail: detail})
	} else {
		return shard.Outcome{Code: shard.NotDue, Detail: "the secret was replaced or deleted"}
	}
	return shard.Outcome{}
}

// keyInUse reports whether any secret is still encrypted with the given cluster key.
func (c *Control) keyInUse(key string) bool {
	return slices.ContainsFunc(c.credentials.rows, func(x *Credential) bool { return x.Key == key }) ||
		slices.ContainsFunc(c.outlets.rows, func(x *Outlet) bool { return x.Key == key }) ||
		slices.ContainsFunc(c.resources.rows, func(x *Resource) bool { return x.Key == key })
}
