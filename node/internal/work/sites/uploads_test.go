package sites

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/api"
)

func TestUploadLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var u uploads
		expect := func(what, site, digest string, offset int, text string, want int) {
			t.Helper()
			time.Sleep(time.Second) // virtual time
			part := api.LinkUpload{LinkPayloadRef: api.LinkPayloadRef{Digest: digest, Bytes: 4}, Offset: offset, Text: text}
			if got, err := u.add(site, &part); got != want || err != nil {
				t.Fatalf("%s: received %d bytes (%v), want %d", what, got, err, want)
			}
		}
		expect("first part", "a", "x", 0, "12", 2)
		expect("repeated part", "a", "x", 0, "12", 2)
		expect("gap", "a", "x", 3, "4", 2)
		expect("beyond the size", "a", "x", 2, "345", 2)
		expect("another site", "b", "x", 0, "1", 1)
		for i := range maxSiteUploads {
			expect("further upload", "a", fmt.Sprint(i), 0, "1", 1)
		}
		expect("replaced upload", "a", "x", 2, "34", 0)
		expect("another site's upload", "b", "x", 1, "2", 2)

		all := api.LinkUpload{LinkPayloadRef: api.LinkPayloadRef{Bytes: maxUploadBytes}}
		if _, err := u.add("c", &all); err == nil {
			t.Fatal("an upload beyond the total limit was accepted, want an error")
		}
		time.Sleep(uploadLifetime + time.Second) // virtual time
		if _, err := u.add("c", &all); err != nil {
			t.Fatalf("after the others have expired: %v, want no error", err)
		}
	})
}
