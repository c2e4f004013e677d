package durable

import (
	"context"
	"encoding"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/node/internal/taskkey"
)

const (
	fingerprintTag = "go:" // other SDKs compute other digests
	// An argument beyond these limits, such as a cyclic one, has no fingerprint.
	maxDigestDepth  = 100
	maxDigestValues = 1 << 20
)

// fingerprint returns a digest of the data in v, or "". Saved steps contain it, so it must never change.
// It ignores the order of map keys and struct fields, and fields that are zero, so a type can gain fields.
func fingerprint(v any) string { return digester{}.of(v) }

// inputFingerprint is like fingerprint, but outside strict mode an input with a map has none. Another goroutine may be
// writing that map, and reading it would then end the process.
func inputFingerprint(ctx context.Context, v any) string {
	r, err := runOf(ctx)
	return digester{noMaps: err != nil || !r.strict}.of(v)
}

func (d digester) of(v any) string {
	if v == nil {
		return ""
	}
	sum := d.value(reflect.ValueOf(v), 0)
	if d.values > maxDigestValues {
		return ""
	}
	return fmt.Sprintf("%s%016x", fingerprintTag, sum)
}

// mix adds x to a digest, with the finalizer of SplitMix64.
func mix(sum, x uint64) uint64 {
	for _, word := range [...]uint64{0x9e3779b97f4a7c15, x} {
		sum += word
		sum = (sum ^ sum>>30) * 0xbf58476d1ce4e5b9
		sum = (sum ^ sum>>27) * 0x94d049bb133111eb
		sum ^= sum >> 31
	}
	return sum
}

// digestText is FNV-1a with the length as its offset.
func digestText[T string | []byte](text T) uint64 {
	sum := uint64(len(text)) << 32
	for i := range len(text) {
		sum = (sum ^ uint64(text[i])) * 0x100000001b3
	}
	return sum
}

// startsWithToken also accepts the placeholder of a client that has no token.
func startsWithToken(text string) bool {
	text = strings.TrimPrefix(text, "Bearer ")
	return strings.HasPrefix(text, "qrt_") || strings.HasPrefix(text, "quorate-no-token")
}

type digester struct {
	values        int
	noMaps        bool
	noCredentials bool
}

// value returns 0 for an empty value, and for one that is not data.
func (d *digester) value(v reflect.Value, depth int) (sum uint64) {
	if depth > maxDigestDepth || d.noMaps && v.Kind() == reflect.Map && !v.IsNil() {
		d.values = maxDigestValues
	}
	if d.values++; d.values > maxDigestValues {
		return 0
	}
	switch kind := v.Kind(); {
	case kind == reflect.String && d.noCredentials && credentialText.MatchString(v.String()):
		return 0
	case kind == reflect.String && startsWithToken(v.String()): // each attempt has another task API key
		return digestText(taskkey.Parse(v.String()).Token)
	case kind == reflect.String:
		return digestText(v.String())
	case kind == reflect.Bool && v.Bool():
		return 1
	case v.CanInt():
		return uint64(v.Int())
	case v.CanUint():
		return v.Uint()
	case v.CanFloat():
		return math.Float64bits(v.Float())
	case kind == reflect.Pointer || kind == reflect.Interface:
		return d.value(v.Elem(), depth+1)
	case kind == reflect.Struct:
		return d.fields(v, depth)
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		return digestText(v.Bytes())
	case kind == reflect.Slice || kind == reflect.Array:
		for i := range v.Len() {
			sum = mix(sum, d.value(v.Index(i), depth+1))
		}
	case kind == reflect.Map:
		for entry := v.MapRange(); entry.Next(); {
			sum += mix(d.value(entry.Key(), depth+1), d.value(entry.Value(), depth+1))
		}
	}
	return sum
}

func (d *digester) fields(v reflect.Value, depth int) (sum uint64) {
	l := layoutOf(v.Type())
	if l.marshals && v.CanInterface() {
		return digestMarshaled(v)
	}
	for _, f := range l.fields {
		if l.hasState && v.CanAddr() && !f.IsExported() && !f.Anonymous { // probably a pointer to a client
			continue
		}
		if d.noCredentials && isCredentialField(f.Name) {
			continue
		}
		if x := d.value(v.Field(f.Index[0]), depth+1); x != 0 {
			sum += mix(digestText(f.Name), x)
		}
	}
	return sum
}

func digestMarshaled(v reflect.Value) uint64 {
	defer func() { _ = recover() }() // an argument need not be encodable
	if v.IsZero() {
		return 0
	}
	if t, ok := reflect.TypeAssert[time.Time](v); ok { // workers may be in different time zones
		return uint64(t.UnixNano())
	}
	p := reflect.New(v.Type())
	p.Elem().Set(v)
	text, _ := stable.JSON(p.Interface())
	return digestText(text)
}

// layout describes the data in a struct type. A context and a struct with a lock have none.
type layout struct {
	fields   []reflect.StructField
	marshals bool
	hasState bool // it has unexported references, which are not followed
}

var layouts sync.Map // layout by reflect.Type

func layoutOf(t reflect.Type) layout {
	if l, ok := layouts.Load(t); ok {
		return l.(layout)
	}
	l := layout{marshals: marshals(t)}
	for f := range t.Fields() {
		if implements[context.Context](t) || implements[sync.Locker](f.Type) || strings.HasPrefix(f.Type.PkgPath()+"/", "sync/") {
			l = layout{}
			break
		}
		switch kind := f.Type.Kind(); {
		case f.IsExported() || f.Anonymous && kind == reflect.Struct:
			l.fields = append(l.fields, f)
		case f.Type == reflect.TypeFor[time.Time](): // its representation differs between processes
		case kind == reflect.Pointer || kind == reflect.Interface || kind == reflect.Map || kind == reflect.Func || kind == reflect.Chan:
			l.hasState = true
		default:
			l.fields = append(l.fields, f)
		}
	}
	layouts.Store(t, l)
	return l
}

func implements[I any](t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[I]()) || reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

func marshals(t reflect.Type) bool {
	return implements[json.Marshaler](t) || implements[encoding.TextMarshaler](t)
}
