package control

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// The ledger stores the hash of each API token and never sees the token itself. Nodes define the
// permissions of each role.

// Token limits.
const (
	MaxTokens       = 1 << 14 // per cluster
	maxTokenRoles   = 1 << 4
	maxTokenAgents  = 1 << 6
	tokenKeepMillis = 30 * 24 * 3600 * 1000 // how long an expired token stays listed
	tokenSweep      = 1 << 6                // maximum expired tokens deleted per TokenPut
)

// Token is an API token that grants roles to its bearer.
type Token struct {
	Hash      [32]byte // SHA-256 of the token text
	Name      string   // name of the bearer
	Roles     []string
	Fleet     string   // restricts the token to one fleet; empty: all
	Agents    []string // ID patterns of the agents that it may act as; empty: all
	EndMillis int64    // expiry time; 0: never
	By        string   // creator
	Millis    int64    // creation time
}

// TokenPut creates a token.
type TokenPut struct {
	Hash      [32]byte
	Name      string
	Roles     []string
	Fleet     string
	Agents    []string
	EndMillis int64
	By        string
}

// TokenRemove revokes a token immediately.
type TokenRemove struct {
	Hash [32]byte
	By   string
}

// Tokens returns the tokens, sorted by hash.
func (c *Control) Tokens() []Token { return c.tokens.values() }

// TokenWithPrefix returns a token whose hash starts with prefix.
func (c *Control) TokenWithPrefix(prefix []byte) (Token, bool) {
	if list := c.tokens.withPrefix(string(prefix)); len(list) > 0 {
		return *list[0], true
	}
	return Token{}, false
}

func (x *TokenPut) bad() string {
	long := max(len(x.Name), len(x.Fleet), len(x.By))
	for _, s := range slices.Concat(x.Roles, x.Agents) {
		long = max(long, len(s))
	}
	switch {
	case x.Name == "" || len(x.Roles) == 0 || x.Hash == [32]byte{}:
		return "a token needs a name, a role and a hash"
	case long > wire.MaxNameBytes || len(x.Roles) > maxTokenRoles || len(x.Agents) > maxTokenAgents:
		return fmt.Sprintf("a name exceeds %d bytes, or there are more than %d roles or %d agent patterns", wire.MaxNameBytes, maxTokenRoles, maxTokenAgents)
	}
	return ""
}

func (c *Control) tokenPut(x *TokenPut) shard.Outcome {
	t := Token{Hash: x.Hash, Name: x.Name, Roles: x.Roles, Fleet: x.Fleet, Agents: x.Agents, EndMillis: x.EndMillis, By: x.By, Millis: c.now}
	if detail := x.bad(); detail != "" {
		return invalid(detail)
	}
	if old := c.tokens.get(t.key()); old != nil {
		if old.detail() == t.detail() && old.EndMillis == t.EndMillis {
			return shard.Outcome{Replayed: true}
		}
		return shard.Outcome{Code: shard.Exists, Detail: "the token already exists with different settings"}
	}
	c.sweepTokens()
	if c.tokens.full() {
		return invalidf("the limit of %d tokens is reached; revoke unused tokens", MaxTokens)
	}
	c.tokens.put(&t)
	c.record(shard.Record{Verb: shard.VerbTokenPut, Actor: x.By, Fleet: x.Fleet, Detail: t.detail()})
	return shard.Outcome{}
}

// detail describes the token for the audit log.
func (t *Token) detail() string {
	s := fmt.Sprintf("%s %x: %s", t.Name, t.Hash[:8], strings.Join(t.Roles, ","))
	if t.Fleet != "" {
		s += " of fleet " + t.Fleet
	}
	if len(t.Agents) > 0 {
		s += " as " + strings.Join(t.Agents, ",")
	}
	return wire.Cut(s, wire.MaxDetailBytes)
}

func (c *Control) tokenRemove(x *TokenRemove) shard.Outcome {
	old, o := removableRow(&c.tokens, string(x.Hash[:]), x.By, "token")
	if old != nil {
		c.dropToken(old, x.By, "")
	}
	return o
}

func (c *Control) dropToken(t *Token, by, why string) {
	c.tokens.remove(t.key())
	c.record(shard.Record{Verb: shard.VerbTokenRemove, Actor: by, Fleet: t.Fleet, Detail: wire.Cut(why+t.detail(), wire.MaxDetailBytes)})
}

// sweepTokens deletes up to tokenSweep tokens that expired more than tokenKeepMillis ago.
func (c *Control) sweepTokens() {
	gone := 0
	for i := len(c.tokens.rows) - 1; i >= 0 && gone < tokenSweep; i-- {
		if end := c.tokens.rows[i].EndMillis; end != 0 && end < c.now-tokenKeepMillis {
			c.dropToken(c.tokens.rows[i], "", "its time was over: ")
			gone++
		}
	}
}

func (t *Token) key() string { return string(t.Hash[:]) }

func (t *Token) append(dst []byte) []byte {
	dst = wire.AppendStrings(wire.AppendString(append(dst, t.Hash[:]...), t.Name), t.Roles)
	dst = wire.AppendStrings(wire.AppendString(dst, t.Fleet), t.Agents)
	return wire.AppendInt(wire.AppendString(wire.AppendInt(dst, t.EndMillis), t.By), t.Millis)
}

func (t *Token) read(r *wire.Reader) {
	r.Fixed(t.Hash[:])
	t.Name, t.Roles, t.Fleet, t.Agents = r.Str(), wire.ReadStrings(r), r.Str(), wire.ReadStrings(r)
	t.EndMillis, t.By, t.Millis = r.Int(), r.Str(), r.Int()
}

// FirstTokenPut creates a token only if the cluster has none, and at most once in the life of the
// cluster. Nodes can therefore propose it at every start without reviving a revoked token. The
// outcome is [shard.Exists] if it creates nothing.
type FirstTokenPut struct {
	Hash       [32]byte
	Name, Role string
	By         string
}

// FirstTokenDecided reports whether a [FirstTokenPut] has been applied.
func (c *Control) FirstTokenDecided() bool {
	s, _ := c.settings.value("")
	return s.firstToken
}

func (c *Control) firstTokenPut(x *FirstTokenPut) shard.Outcome {
	put := &TokenPut{Hash: x.Hash, Name: x.Name, Roles: []string{x.Role}, By: x.By}
	if detail := put.bad(); detail != "" {
		return invalid(detail)
	}
	s, _ := c.settings.value("")
	first := !s.firstToken && len(c.tokens.rows) == 0
	if !s.firstToken {
		s.firstToken = true
		c.settings.put(&s)
	}
	if !first {
		return shard.Outcome{Code: shard.Exists, Detail: "the cluster has had a token before"}
	}
	return c.tokenPut(put)
}
