//go:build !goexperiment.jsonv2

package stable

import "encoding/json"

// marshal needs no correction, because GOEXPERIMENT=nojsonv2 selects the encoder of Go 1.26.
func marshal(v any) ([]byte, error) { return json.Marshal(v) }
