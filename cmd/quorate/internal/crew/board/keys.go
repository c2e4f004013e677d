package board

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

// numberedDependency matches a reference to positions in a list, which change when an item is inserted.
var numberedDependency = lazyregexp.New(`(?im)(\(|^\W*|[.,;—–-] )(depends(?: on)?|blocked by|after|requires|needs):? (?:[#\d, ]|and)+(\)|\.?$)`)

// identify completes the identities of the entries, which depend on the other items of the file.
func (p *parser) identify() {
	first := map[string]string{} // by the identity without dependencies
	for i := range p.Entries {
		e := &p.Entries[i]
		e.hasTwin = p.leftOut[words(strings.ToLower(e.Title()))] != ""
		id := numberedDependency().ReplaceAllString(e.identity(), "$1$2$3")
		if first[id] == "" || first[id] == e.identity() { // otherwise only the numbers tell them apart
			first[id] = e.identity()
			e.ID = id
		}
	}
}

// keyring derives idempotency keys from the text of entries. An entry keeps its key when it is moved,
// renumbered or wrapped, and when a heading above it is renamed.
type keyring struct {
	backlog string
	first   map[string]Entry  // by key
	owner   map[string]string // by the key of a text that is in several sections: the section whose task has it
}

func (k *keyring) key(text string) string {
	words := norm.NFC.String(strings.Join(strings.Fields(text), " "))
	return fmt.Sprintf("crew:%.16x", sha256.Sum256([]byte(k.backlog+"\x00"+words)))
}

// textKey returns the key that earlier releases, which had no [Entry.ID], gave to the entry with the given key.
func (k *keyring) textKey(e Entry, key string) string {
	if key == k.key(e.identity()) {
		return k.key(e.Text)
	}
	return k.key(e.Text + "\x00" + e.Section)
}

// findOwners keeps a new entry from taking the key of an identical text in another section.
func (k *keyring) findOwners(ctx context.Context, c *client.Client, entries []Entry, fleet string) error {
	twins := map[string][]Entry{}
	for _, e := range entries {
		twins[k.key(e.identity())] = append(twins[k.key(e.identity())], e)
	}
	for key, list := range twins {
		if len(list) == 1 && !list[0].hasTwin {
			continue
		}
		page, err := c.Tasks(ctx, api.TaskFilter{FleetID: fleet, IdempotencyKey: key})
		if err != nil {
			return err
		}
		var in backlog.Input
		if len(page.Tasks) == 0 || json.Unmarshal(page.Tasks[0].Input, &in) != nil {
			continue
		}
		if i := slices.IndexFunc(list, func(e Entry) bool { return withoutNotes(e.Prompt()) == withoutNotes(in.Prompt) }); i >= 0 {
			k.owner[key] = list[i].Section
		} else if _, section, ok := strings.Cut(withoutNotes(in.Prompt), sectionIntro); ok && list[0].hasTwin {
			k.owner[key] = section
		}
	}
	return nil
}

// of returns the entry's key, or else the line of an earlier entry with the same text and section.
func (k *keyring) of(e Entry) (key string, twin int) {
	for _, text := range []string{e.identity(), e.identity() + "\x00" + e.Section} {
		key = k.key(text)
		if section, owned := k.owner[key]; owned && section != e.Section {
			continue
		}
		earlier, taken := k.first[key]
		if !taken {
			k.first[key] = e
			return key, 0
		}
		if twin = earlier.Line; earlier.Section == e.Section {
			break
		}
	}
	return "", twin
}
