package fastjson

import (
	"bytes"
	"encoding"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
	"sync"

	"github.com/quorate/quorate/node/api/text"
)

// Decode is like [Strict] for a pointer to a zero value. Raw values in the result may alias b.
func Decode(b []byte, into any) error {
	if e := CheckLists(b, into); e != nil {
		return e
	}
	v := reflect.ValueOf(into).Elem()
	if text.JSON(b) == nil && (&decoder{b: b}).value(v) {
		return nil
	}
	v.SetZero()
	if e := text.Decode(b, into); e != nil {
		return e
	}
	return nil
}

// decoder reads valid JSON at b[i]. Its methods return false if encoding/json must decide.
type decoder struct {
	b []byte
	i int
}

var rawType = reflect.TypeFor[json.RawMessage]()

func (d *decoder) value(v reflect.Value) bool {
	if v.Type() == rawType {
		v.SetBytes(d.raw())
		return true
	}
	if d.peek() == 'n' && v.Kind() == reflect.Pointer {
		d.raw()
		return true
	}
	if v.Type().PkgPath() != "" { // only a declared type has methods
		switch v.Addr().Interface().(type) {
		case json.Unmarshaler, encoding.TextUnmarshaler, *json.Number:
			return json.Unmarshal(d.raw(), v.Addr().Interface()) == nil
		}
	}
	switch v.Kind() {
	case reflect.Struct:
		return d.take('{') && d.object(v)
	case reflect.Slice:
		return d.take('[') && d.array(v)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return d.value(v.Elem())
	default:
		return setScalar(v, d.raw())
	}
}

func (d *decoder) object(v reflect.Value) bool {
	fields := fieldsOf(v.Type())
	var seen uint64
	for !d.take('}') {
		name := d.raw()
		i, known := fields[string(name)]
		if !known || seen&(1<<i) != 0 { // encoding/json also ignores case, and merges repeated members
			return false
		}
		seen |= 1 << i
		d.take(':')
		if !d.value(v.Field(i)) {
			return false
		}
		if string(name) == `"customer"` && v.Field(i).IsZero() { // an empty one is an error
			return false
		}
		d.take(',')
	}
	return true
}

func (d *decoder) array(v reflect.Value) bool {
	v.Grow(1) // an empty array is not nil
	for n := 0; !d.take(']'); n++ {
		v.Grow(1)
		v.SetLen(n + 1)
		if !d.value(v.Index(n)) {
			return false
		}
		d.take(',')
	}
	return true
}

func setScalar(v reflect.Value, b []byte) bool {
	if b[0] == 'n' {
		return true
	}
	switch v.Kind() {
	case reflect.String:
		if b[0] != '"' || bytes.IndexByte(b, '\\') >= 0 {
			return json.Unmarshal(b, v.Addr().Interface()) == nil
		}
		v.SetString(string(b[1 : len(b)-1]))
		return true
	case reflect.Bool:
		v.SetBool(b[0] == 't')
		return b[0] == 't' || b[0] == 'f'
	case reflect.Int, reflect.Int64:
		n, err := strconv.ParseInt(string(b), 10, v.Type().Bits())
		v.SetInt(n)
		return err == nil
	case reflect.Uint64:
		n, err := strconv.ParseUint(string(b), 10, 64)
		v.SetUint(n)
		return err == nil
	case reflect.Float64:
		n, err := strconv.ParseFloat(string(b), 64)
		v.SetFloat(n)
		return err == nil
	default:
		return false
	}
}

// peek skips white space and returns the next byte.
func (d *decoder) peek() byte {
	d.i = skipSpace(d.b, d.i)
	return d.b[d.i]
}

// take consumes c if it is the next token.
func (d *decoder) take(c byte) bool {
	if d.peek() != c {
		return false
	}
	d.i++
	return true
}

// raw consumes a value.
func (d *decoder) raw() []byte {
	start := skipSpace(d.b, d.i)
	d.i = skipValue(d.b, start)
	return d.b[start:d.i:d.i]
}

// maxFields is the number of bits in the set of an object's decoded fields.
const maxFields = 64

var fieldCache sync.Map // of fieldsOf, by type

// fieldsOf returns the indexes of a struct's own tagged fields, by quoted name.
func fieldsOf(t reflect.Type) map[string]int {
	if fields, ok := fieldCache.Load(t); ok {
		return fields.(map[string]int)
	}
	fields := map[string]int{}
	for i := range min(t.NumField(), maxFields) {
		name, options, _ := strings.Cut(t.Field(i).Tag.Get("json"), ",")
		if name != "" && name != "-" && !strings.Contains(options, "string") {
			fields[`"`+name+`"`] = i
		}
	}
	fieldCache.Store(t, fields)
	return fields
}
