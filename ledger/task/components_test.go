package task

import (
	"reflect"
	"testing"
)

// A component that could reach Tasks, or keep a task's entry, would again be part of the core.
func TestComponentsCannotReachTheCore(t *testing.T) {
	seen := map[reflect.Type]bool{}
	var visit func(path string, x reflect.Type)
	visit = func(path string, x reflect.Type) {
		if x == reflect.TypeFor[Tasks]() || x == reflect.TypeFor[entry]() {
			t.Errorf("%s reaches %s; want no reference to the core", path, x)
			return
		}
		if seen[x] {
			return
		}
		seen[x] = true
		switch x.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			visit(path, x.Elem())
		case reflect.Struct:
			for i := range x.NumField() {
				visit(path+"."+x.Field(i).Name, x.Field(i).Type)
			}
		}
	}
	for _, component := range []any{applyContext{}, reservations{}, mail{}, outbox{}, limitTable{}, rowStore{}, stepRows{}, keyedRows{}} {
		x := reflect.TypeOf(component)
		visit(x.Name(), x)
	}
}
