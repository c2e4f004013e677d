package main

import (
	"fmt"
	"go/types"
	"slices"
	"strconv"
	"strings"
)

// value is a field of a command, or an element of one.
type value struct {
	expr      string
	field     types.Object // the innermost struct field, to which directives refer
	loops     int          // enclosing loops
	enclosing []types.Type // the types that contain the value
}

// codec has the statements that encode and decode a value. Each ends with a newline.
type codec struct {
	write string
	read  string

	// The shortest encoding has minBytes plus the sum of the constants minNames.
	minBytes int64
	minNames []string
}

// primitive names the functions of package wire for a basic type.
type primitive struct {
	write    string
	argument types.BasicKind
	read     string
}

var primitives = map[types.BasicKind]primitive{
	types.Bool:   {"wire.AppendBool", types.Bool, "r.Bool"},
	types.Uint8:  {"append", types.Uint8, "r.U8"},
	types.Uint32: {"wire.AppendUint", types.Uint64, "r.Uint32"},
	types.Uint64: {"wire.AppendUint", types.Uint64, "r.Uint"},
	types.Int64:  {"wire.AppendInt", types.Int64, "r.Int"},
	types.String: {"wire.AppendString", types.String, "r.Str"},
}

// statements returns the codec of v with one statement in each direction. Both have %s in the place of v.
func statements(v value, write, read string, minBytes int64) codec {
	return codec{write: fmt.Sprintf(write+"\n", v.expr), read: fmt.Sprintf(read+"\n", v.expr), minBytes: minBytes}
}

// valueCodec returns the codec of v, whose type is t.
func (g *generator) valueCodec(v value, t types.Type) (codec, error) {
	if named, ok := types.Unalias(t).(*types.Named); ok && declares(named, "append") {
		return ownCodec(v, named), nil
	}
	if slices.Contains(v.enclosing, t) {
		return codec{}, g.source.errorf(v.field.Pos(), "field %s has a recursive type: write the command's Append and read by hand", v.field.Name())
	}
	v.enclosing = append(slices.Clip(v.enclosing), t)
	switch u := t.Underlying().(type) {
	case *types.Basic:
		if p, ok := primitives[u.Kind()]; ok {
			return g.basicCodec(v, t, p), nil
		}
	case *types.Array:
		if !isByte(u.Elem()) {
			break
		}
		if u.Len() == 32 && g.source.takeDirective(v.field, "optional") {
			return statements(v, "dst = wire.AppendHash(dst, &%s)", "r.Hash(&%s)", 1), nil
		}
		return statements(v, "dst = append(dst, %s[:]...)", "r.Fixed(%s[:])", u.Len()), nil
	case *types.Slice:
		if isByte(u.Elem()) {
			return statements(v, "dst = wire.AppendBytes(dst, %s)", "%s = r.Bytes()", 1), nil
		}
		return g.sliceCodec(v, t, u.Elem())
	case *types.Struct:
		return g.structCodec(v, u)
	}
	return codec{}, g.source.errorf(v.field.Pos(), "field %s: %s has no encoding: change the type, or write the command's Append and read by hand",
		v.field.Name(), types.TypeString(t, g.qualifier))
}

func isByte(t types.Type) bool { return types.Identical(t, types.Typ[types.Byte]) }

// ownCodec returns calls of the hand-written codec of t.
func ownCodec(v value, t *types.Named) codec {
	read := "%s = read" + t.Obj().Name() + "(r)"
	if declares(t, "read") {
		read = "%s.read(r)"
	}
	c := statements(v, "dst = %s.append(dst)", read, 0)
	c.minNames = []string{"min" + t.Obj().Name() + "Bytes"}
	return c
}

func (g *generator) basicCodec(v value, t types.Type, p primitive) codec {
	argument := "%s"
	if want := types.Typ[p.argument]; !types.Identical(t, want) {
		argument = want.Name() + "(%s)"
	}
	result := p.read + "()"
	if p.argument == types.String && g.source.takeDirective(v.field, "text") {
		result = "r.Text()"
	}
	if !types.Identical(t, t.Underlying()) {
		result = types.TypeString(t, g.qualifier) + "(" + result + ")"
	}
	return statements(v, "dst = "+p.write+"(dst, "+argument+")", "%s = "+result, 1)
}

// sliceCodec returns the codec of a slice. An empty slice is decoded as nil.
func (g *generator) sliceCodec(v value, t, elementType types.Type) (codec, error) {
	index := string(rune('i' + v.loops))
	element := v
	element.expr += "[" + index + "]"
	element.loops++
	each, err := g.valueCodec(element, elementType)
	if err != nil {
		return codec{}, err
	}
	size := each.minNames
	if each.minBytes > 0 {
		size = append(size, strconv.FormatInt(each.minBytes, 10))
	}
	if len(size) == 0 {
		return codec{}, g.source.errorf(v.field.Pos(), "the elements of field %s are empty: use a number instead", v.field.Name())
	}
	loop := fmt.Sprintf("for %s := range %s {\n", index, v.expr)
	count := fmt.Sprintf("dst = wire.AppendUint(dst, uint64(len(%s)))\n", v.expr)
	allocate := fmt.Sprintf("if n := r.Count(%s); n > 0 {\n%s = make(%s, n)\n}\n", strings.Join(size, " + "), v.expr, types.TypeString(t, g.qualifier))
	return codec{write: count + loop + each.write + "}\n", read: allocate + loop + each.read + "}\n", minBytes: 1}, nil
}

func (g *generator) structCodec(v value, fields *types.Struct) (codec, error) {
	var all codec
	for field := range fields.Fields() {
		member := v
		member.expr += "." + field.Name()
		member.field = field
		c, err := g.valueCodec(member, field.Type())
		if err != nil {
			return codec{}, err
		}
		all.write += c.write
		all.read += c.read
		all.minBytes += c.minBytes
		all.minNames = append(all.minNames, c.minNames...)
	}
	return all, nil
}
