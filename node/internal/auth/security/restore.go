package security

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/pki"
)

// Restored returns the security state of a restored data directory. c is the source's control shard, mode is
// its authentication mode, and authority is the fingerprint of its key. Sources from earlier releases record
// neither value, so Restored infers both from c.
func Restored(c *control.Control, mode, authority string) State {
	s := State{Member: true, Authentication: stricter(cmp.Or(mode, api.AuthNone), api.AuthNone)}
	uses := encryptedSecrets(c)
	if authority == "" {
		authority = newestKey(uses, c.Rekeys())
	}
	if authority == "" && mode != "" {
		return s
	}
	// A new Seal key invalidates the cursors and sessions that the old cluster issued.
	s.Restored, s.Seal = true, pki.NewRing(pki.NewKey()).Seal
	s.Keyed, s.Unverified = authority != "", authority == ""
	if s.Authentication == api.AuthNone && (s.Keyed || len(c.Tokens()) > 0) {
		s.Authentication = api.AuthToken
	}
	if s.Keyed {
		s.followRotations(authority, c.Rekeys(), uses)
	}
	return s
}

// keyUse records that the cluster used a key at a given time.
type keyUse struct {
	authority string
	millis    int64
}

func encryptedSecrets(c *control.Control) (uses []keyUse) {
	for _, x := range c.Credentials() {
		uses = append(uses, keyUse{x.Key, x.Millis})
	}
	for _, x := range c.Outlets() {
		if x.Key != "" {
			uses = append(uses, keyUse{x.Key, x.Millis})
		}
	}
	return uses
}

// newestKey returns the fingerprint of the most recently used key. Keys used earlier may have been lost.
func newestKey(uses []keyUse, rotations []control.Rekey) string {
	uses = append([]keyUse{}, uses...)
	for _, r := range rotations {
		uses = append(uses, keyUse{r.From, r.Millis})
	}
	if len(uses) == 0 {
		return ""
	}
	return slices.MaxFunc(uses, func(a, b keyUse) int { return cmp.Compare(a.millis, b.millis) }).authority
}

// followRotations determines the keys that the cluster needs now, by replaying rotations from an earlier key.
func (s *State) followRotations(authority string, rotations []control.Rekey, uses []keyUse) {
	s.Authorities = []string{authority}
	for _, r := range rotations {
		if r.Stage == control.RekeyDone {
			s.Retired = append(s.Retired, r.From)
		}
		switch current := s.Authorities[0]; {
		case r.From != current && r.To != current:
		case r.Stage == control.RekeySpread:
			s.Authorities, s.Pending = []string{r.From}, r.To
		case slices.ContainsFunc(uses, func(u keyUse) bool { return u.authority == r.From }):
			s.Authorities = []string{r.To, r.From}
		default:
			s.Authorities = []string{r.To}
		}
	}
}

// Survivor returns the security state of a directory restored from the surviving node's directory d, whose
// control shard is c. The state includes the survivor's cluster key.
func (d Dir) Survivor(c *control.Control) (State, error) {
	old, err := d.Load()
	if err != nil {
		return old, err
	}
	mode, authority := old.Authentication, ""
	if len(old.Authorities) > 0 {
		authority = old.Authorities[0]
	} else if old.Ring != nil {
		authority = old.Ring.Authority()
	}
	if _, recorded, _ := d.read(StateFile); !recorded {
		mode = "" // earlier releases did not record --auth
	}
	s := Restored(c, mode, authority)
	s.Ring, s.Keyed, s.Authentication = old.Ring, s.Keyed || old.Keyed, stricter(s.Authentication, old.Authentication)
	return s, nil
}
