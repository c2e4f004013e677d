package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

func TestBackupWarning(t *testing.T) {
	const missing = "trust scores are missing: they are replicated only once every node is upgraded"
	for detail, want := range map[string]string{
		"no backup has been recorded; " + missing:      missing,
		"the last backup is 0s old: a.qbk; " + missing: missing,
		"the last backup is 0s old: a.qbk":             "",
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(api.Doctor{Checks: []api.DoctorCheck{{Name: "backups", Detail: detail}}})
		}))
		defer s.Close()
		cl, err := client.New(client.Config{URLs: []string{s.URL}})
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		if got := backupWarning(t.Context(), cl); got != want {
			t.Errorf("%s: warning %q, want %q", detail, got, want)
		}
	}
}
