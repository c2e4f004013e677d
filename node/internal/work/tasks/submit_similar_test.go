package tasks

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Tasks that differ in any field other than input and key are not alike. This also covers fields
// added later.
func TestAlike(t *testing.T) {
	base := api.TaskSpec{Action: "a", Target: "b"}
	typ := reflect.TypeFor[api.TaskSpec]()
	for i := range typ.NumField() {
		other := base
		f := reflect.ValueOf(&other).Elem().Field(i)
		switch f.Interface().(type) {
		case string:
			f.SetString("other")
		case json.RawMessage:
			f.SetBytes([]byte(`{}`))
		case []string:
			f.Set(reflect.ValueOf([]string{"x"}))
		case bool:
			f.SetBool(true)
		case float64:
			f.SetFloat(2)
		case *time.Time:
			f.Set(reflect.ValueOf(new(time.Now())))
		case *api.RetryPolicy:
			f.Set(reflect.ValueOf(&api.RetryPolicy{}))
		case *api.TaskLimit:
			f.Set(reflect.ValueOf(&api.TaskLimit{}))
		default:
			t.Fatalf("%s is a %s: say here how it is set", typ.Field(i).Name, f.Type())
		}
		want := typ.Field(i).Name == "Input" || typ.Field(i).Name == "IdempotencyKey"
		if alike(&base, &other) != want || alike(&other, &base) != want {
			t.Errorf("with another %s, alike is %v", typ.Field(i).Name, !want)
		}
	}
}
