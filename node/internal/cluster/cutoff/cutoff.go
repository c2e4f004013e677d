package cutoff

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Cutoff maps shards to log indexes.
type Cutoff map[uint32]uint64

// String returns the form that callers see, such as "0:812,3:77".
func (c Cutoff) String() string {
	var parts []string
	for _, shard := range slices.Sorted(maps.Keys(c)) {
		parts = append(parts, fmt.Sprintf("%d:%d", shard, c[shard]))
	}
	return strings.Join(parts, ",")
}

// Parse is the inverse of [Cutoff.String].
func Parse(s string) (c Cutoff, ok bool) {
	c = Cutoff{}
	for part := range strings.SplitSeq(s, ",") {
		left, right, _ := strings.Cut(part, ":")
		shard, err := strconv.ParseUint(left, 10, 32)
		if _, twice := c[uint32(shard)]; err != nil || twice {
			return nil, false
		}
		if c[uint32(shard)], err = strconv.ParseUint(right, 10, 64); err != nil {
			return nil, false
		}
	}
	return c, true
}

// Request holds the information from which a server determines a request's cutoff. All fields are optional.
type Request struct {
	Cutoff string // cutoff that the sender fetched before its first attempt
	Key    string // idempotency key, shared by all attempts
	Epoch  uint64 // if set, the request affects only this reservation epoch or leader term
	// Abandoned reports whether the sender has stopped waiting. It may block briefly.
	Abandoned func() bool
}

type requestKey struct{}

// With returns a context that carries r.
func With(ctx context.Context, r Request) context.Context {
	return context.WithValue(ctx, requestKey{}, r)
}

// Of returns the request that ctx carries, or the zero value.
func Of(ctx context.Context) Request {
	r, _ := ctx.Value(requestKey{}).(Request)
	return r
}

// WithEpoch sets the Epoch of the request that ctx carries.
func WithEpoch(ctx context.Context, epoch uint64) context.Context {
	r := Of(ctx)
	r.Epoch = epoch
	return With(ctx, r)
}
