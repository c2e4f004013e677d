package pki

import (
	"bytes"
	"encoding/base64"
	"errors"
	"strings"

	"github.com/quorate/quorate/node/api/textfile"
)

// Ring holds a node's copy of the cluster secrets.
type Ring struct {
	// Keys are the accepted cluster keys. The first one signs certificates. There are two during a
	// key rotation.
	Keys []Key
	// Seal is the key that signs the resume tokens handed to clients. It is derived from the
	// cluster's original key and survives key rotations.
	Seal []byte
}

// sealPrefix starts the key file's line for Ring.Seal. The line is omitted if the first key yields the same Seal.
const sealPrefix = "quorate-seal-1-"

// NewRing returns a ring with the single key k.
func NewRing(k Key) Ring { return Ring{Keys: []Key{k}, Seal: k.derive("agents' sessions", 32)} }

// ReadRing parses the output of Text: one or more keys and an optional seal, one per line.
func ReadRing(b []byte) (r Ring, err error) {
	text, err := textfile.Read(b)
	if err != nil {
		return r, err
	}
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		if seal, ok := strings.CutPrefix(line, sealPrefix); ok {
			if r.Seal, err = base64.RawURLEncoding.DecodeString(seal); err != nil || len(r.Seal) != 32 {
				return r, errors.New("the seal line is truncated or altered")
			}
			continue
		}
		k, err := ReadKey([]byte(line))
		if err != nil {
			return r, err
		}
		r.Keys = append(r.Keys, k)
	}
	if len(r.Keys) == 0 {
		return r, errKey
	}
	if r.Seal == nil {
		r.Seal = NewRing(r.Keys[0]).Seal
	}
	return r, nil
}

// Text returns the ring in its file format.
func (r *Ring) Text() string {
	var b strings.Builder
	for _, k := range r.Keys {
		b.WriteString(k.Text() + "\n")
	}
	if !bytes.Equal(r.Seal, NewRing(r.Keys[0]).Seal) {
		b.WriteString(sealPrefix + base64.RawURLEncoding.EncodeToString(r.Seal) + "\n")
	}
	return b.String()
}

// Authority returns the fingerprint of the signing CA.
func (r *Ring) Authority() string { return r.Keys[0].Authority() }

// Find returns the key whose CA has the given fingerprint.
func (r *Ring) Find(authority string) (k Key, ok bool) {
	if r == nil {
		return k, false
	}
	for _, k := range r.Keys {
		if k.Authority() == authority {
			return k, true
		}
	}
	return k, false
}

// With returns a copy of the ring that includes k. If first is true, k becomes the signing key.
func (r *Ring) With(k Key, first bool) Ring {
	out := Ring{Seal: r.Seal}
	if first {
		out.Keys = append(out.Keys, k)
	}
	for _, old := range r.Keys {
		if !old.Equal(k) {
			out.Keys = append(out.Keys, old)
		}
	}
	if !first {
		out.Keys = append(out.Keys, k)
	}
	return out
}

// Gossip returns the gossip encryption keys. The first one encrypts outgoing messages.
func (r *Ring) Gossip() (list [][]byte) {
	for _, k := range r.Keys {
		list = append(list, k.derive("gossip", 32))
	}
	return list
}
