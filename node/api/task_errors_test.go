package api_test

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestErrorPattern(t *testing.T) {
	const uuid = "3f2b8c1e-abcd-4e0f-9a7b-0c1d2e3f4a5b"
	long := strings.Repeat("x ", 122)
	for message, want := range map[string]string{
		"503 for /v2/ship/7 (request " + uuid + ")":  "503 for /v2/ship/* (request *)",
		"order-12, #3, 1003, req_aBcDeF9x, deadbeef": "order-*, #*, *, req_*, *",
		"psycopg2.Base64Error: exit status 2":        "psycopg2.Base64Error: exit status 2",
		long + uuid:                                  long + "*",
		"":                                           "",
	} {
		if got := api.ErrorPattern(message); got != want || api.ErrorPattern(got) != got {
			t.Errorf("%q: got %q and then %q, want %q", message, got, api.ErrorPattern(got), want)
		}
	}
}
