package route

import "testing"

// Leader hints from peers never override the local replica's view, in any arrival order.
func TestLocalLeaderOverridesHints(t *testing.T) {
	const shard, x, y = 1, 7, 8
	for _, c := range []struct {
		name  string
		words func(l *leaders)
		want  uint64
	}{
		{"an old word of the leader, that it leads nothing", func(l *leaders) { l.Set(shard, x); l.hint(shard, x, 0, false) }, x},
		{"an old word of the leader before", func(l *leaders) { l.Set(shard, y); l.hint(shard, x, 3, true) }, y},
		{"raft lost its leader, and what peers said of it", func(l *leaders) { l.hint(shard, x, 3, true); l.Set(shard, x); l.Set(shard, 0) }, 0},
		{"no replica here", func(l *leaders) { l.hint(shard, x, 3, true) }, x},
		{"the leader of an earlier term", func(l *leaders) { l.hint(shard, y, 4, true); l.hint(shard, x, 3, true) }, y},
		{"no leader any more", func(l *leaders) { l.hint(shard, x, 3, true); l.hint(shard, x, 0, false) }, 0},
		{"another leads nothing", func(l *leaders) { l.hint(shard, x, 3, true); l.hint(shard, y, 0, false) }, x},
		{"a replica that was removed", func(l *leaders) { l.Set(shard, x); l.member(shard, false); l.hint(shard, y, 3, true) }, y},
		{"a replica that is a member after all", func(l *leaders) {
			l.Set(shard, x)
			l.member(shard, false)
			l.hint(shard, y, 3, true)
			l.member(shard, true)
		}, x},
	} {
		l := newLeaders()
		_, changed := l.Of(shard)
		c.words(l)
		got, _ := l.Of(shard)
		if got != c.want {
			t.Errorf("%s: led by %d, want %d", c.name, got, c.want)
		}
		select {
		case <-changed:
		default:
			t.Errorf("%s: nobody was woken", c.name)
		}
	}
}
