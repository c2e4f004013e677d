//go:build goexperiment.jsonv2

package stable

import "testing"

func TestJSONKeepsTheStringOption(t *testing.T) {
	got, err := JSON(struct {
		Text string `json:",string"`
	}{"\xff"})
	if want := "{\"Text\":\"\\\"\uFFFD\\\"\"}"; err != nil || string(got) != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}
