package control

import "reflect"

func init() {
	fieldsAfterFormat2[reflect.TypeFor[FleetRetention]()] = []string{"DeadLetterMillis", "ExtensionMillis"}
}
