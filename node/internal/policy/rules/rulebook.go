package rules

import (
	"bytes"
	"strings"
	"sync"
	"unsafe"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

// packCache caches parsed packs by name. It keeps each pack's text, because a name can be reused
// after the pack is deleted. Entries are not evicted until the node restarts.
type packCache struct{ parsed sync.Map } // name → *parsedPack

type parsedPack struct {
	text []byte
	pack *compliance.Pack
}

// pack returns the parsed form of a stored pack. Packs are validated before they are stored, so a parse error
// means that a different release stored this pack.
func (b *packCache) pack(p control.Pack) (*compliance.Pack, error) {
	known, _ := b.parsed.Load(p.Name)
	if x, ok := known.(*parsedPack); ok && bytes.Equal(x.text, p.Text) {
		if unsafe.SliceData(x.text) != unsafe.SliceData(p.Text) { // cache the replica's slice, so that the next comparison is by pointer
			b.parsed.Store(p.Name, &parsedPack{p.Text, x.pack})
		}
		return x.pack, nil
	}
	x, err := compliance.Stored(p.Name, p.Text)
	if err != nil {
		return nil, err
	}
	b.parsed.Store(p.Name, &parsedPack{p.Text, x})
	return x, nil
}

// parsePack parses a user-supplied pack, ignoring a byte order mark.
func parsePack(s string) ([]byte, *compliance.Pack, error) {
	if f := text.UTF8(s); f != nil {
		return nil, nil, f
	}
	b := []byte(strings.TrimPrefix(s, text.Mark))
	p, err := compliance.Parse(b)
	return b, p, err
}
