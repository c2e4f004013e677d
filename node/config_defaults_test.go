package node

import (
	"reflect"
	"slices"
	"testing"
)

// Test clusters set fields that users leave empty, so a service could use a nil value without any test noticing.
func TestServicesGetNoNilSetting(t *testing.T) {
	optional := []string{"Sampler", "Reads", "Archives", "Dial"} // all their users accept nil
	cfg := Config{DataDir: t.TempDir()}.withDefaults()
	for field, value := range reflect.ValueOf(*cfg.settings()).Fields() {
		switch value.Kind() {
		case reflect.Interface, reflect.Pointer, reflect.Func:
			if value.IsNil() && !slices.Contains(optional, field.Name) {
				t.Errorf("Settings.%s is nil by default; set it in Config.withDefaults", field.Name)
			}
		}
	}
}
