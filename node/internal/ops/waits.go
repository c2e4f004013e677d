package ops

import (
	"reflect"
	"time"
)

// shortenWaits lowers the long-poll durations in the input v to limit: the fields Wait and WaitSeconds,
// at any depth. A value above MaxWait is left for the handler to reject.
func shortenWaits(v reflect.Value, limit time.Duration) {
	if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
		return
	}
	for i := range v.NumField() {
		switch f, name := v.Field(i), v.Type().Field(i).Name; {
		case !f.CanSet():
		case name == "Wait" && f.Type() == reflect.TypeFor[time.Duration]():
			f.SetInt(min(f.Int(), int64(limit)))
		case name == "WaitSeconds" && f.CanFloat() && f.Float() <= MaxWait.Seconds():
			f.SetFloat(min(f.Float(), limit.Seconds()))
		default:
			shortenWaits(f, limit)
		}
	}
}
