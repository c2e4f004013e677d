package shard

import (
	"slices"

	"github.com/quorate/quorate/ledger/internal/enum"
	"github.com/quorate/quorate/ledger/internal/wire"
)

// Level is the authority with which a caller writes. A higher level includes the lower ones.
type Level uint8

// The levels. Their values are stored.
const (
	LevelUnknown     Level = iota // not authenticated, or not recorded
	LevelApplication              // a token without the admin role
	LevelFleet                    // a fleet's admin
	LevelPlatform                 // a cluster administrator
)

func (l Level) String() string {
	return enum.Name([]string{"unknown", "application", "fleet", "platform"}, uint8(l))
}

// Principal is an authenticated caller.
type Principal struct {
	Name  string
	Token string // its ID
	Fleet string // empty: all
	Level Level
	// Creators has the fleet's admin who created the token, the one who created that admin's, and so on.
	Creators []string
}

// AppendFields appends the encoding that commands and rows use.
func (p *Principal) AppendFields(dst []byte) []byte {
	dst = wire.AppendString(wire.AppendString(wire.AppendString(dst, p.Name), p.Token), p.Fleet)
	return wire.AppendStrings(append(dst, uint8(p.Level)), p.Creators)
}

// ReadPrincipal decodes the output of [Principal.AppendFields].
func ReadPrincipal(r *wire.Reader) Principal {
	return Principal{r.Str(), r.Str(), r.Str(), Level(r.U8()), wire.ReadStrings(r)}
}

// Attributed applies a command for a caller. The command's audit records name the caller's token. If it changes a
// control.Object, the outcome is [NotOwner] unless the object's control.Ownership permits that, and the caller becomes the owner.
type Attributed struct {
	By        Principal
	KeepOwner bool    // the change leaves the object to its owner, as a pause does
	Command   Command // must be ledger.Attributable
}

// Append implements Command.
func (c *Attributed) Append(dst []byte) []byte {
	var inner []byte
	if c.Command != nil {
		inner = c.Command.Append(nil)
	}
	return wire.AppendBytes(wire.AppendBool(c.By.AppendFields(wire.AppendHead(dst, kindAttributed)), c.KeepOwner), inner)
}

// read leaves the inner command to DecodeCommand.
func (c *Attributed) read(r *wire.Reader) { c.By, c.KeepOwner = ReadPrincipal(r), r.Bool() }

// SameActor reports whether two names refer to the same person or agent. It ignores ASCII case. An
// unnamed agent acts as user@host, so "user" matches "user@host". The same user on two different
// hosts does not match.
func SameActor(a, b string) bool {
	if len(a) > len(b) {
		a, b = b, a
	}
	for i := range len(a) {
		if lowerASCII(a[i]) != lowerASCII(b[i]) || a[i] == '@' && len(a) < len(b) {
			return false
		}
	}
	return len(a) == len(b) || a != "" && b[len(a)] == '@'
}

// lowerASCII lower-cases ASCII letters only. Unicode tables change between Go releases, and
// replicas must agree.
func lowerASCII(c byte) byte {
	if c >= 'A' && c <= 'Z' {
		return c + 'a' - 'A'
	}
	return c
}

// anySameActor reports whether two lists have a person in common.
func anySameActor(a []string, b ...string) bool {
	return slices.ContainsFunc(a, func(x string) bool {
		return slices.ContainsFunc(b, func(y string) bool { return SameActor(x, y) })
	})
}
