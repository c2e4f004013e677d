package cron

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	_ "embed"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"
)

//go:generate sh update-zones.sh

// embeddedZones lets any node lead a schedule's shard, including a slim one in an empty container.
//
//go:embed zones.tar.gz
var embeddedZones string

var (
	// zoneName excludes the files that only some systems have beside their zones, such as localtime and right/UTC.
	zoneName    = regexp.MustCompile(`^[A-Z][\w+-]{0,31}(/[A-Z][\w+-]{0,31}){0,2}$`)
	zoneVersion = regexp.MustCompile(`^(?:# version )?(\d{4}[a-z]+)`)
	zones       sync.Map // name → *time.Location

	database = sync.OnceValue(func() zoneDatabase {
		return newerDatabase(os.DirFS(cmp.Or(os.Getenv("ZONEINFO"), "/usr/share/zoneinfo")))
	})
)

// zoneDatabase is a copy of the IANA time zone database.
type zoneDatabase struct {
	version string
	read    func(name string) ([]byte, error)
}

// newerDatabase returns the system's copy if that states a later version than the embedded one.
func newerDatabase(system fs.FS) zoneDatabase {
	own, _ := readEmbedded("+VERSION") // always present
	own = bytes.TrimSpace(own)
	read := func(name string) ([]byte, error) { return fs.ReadFile(system, name) }
	for _, name := range []string{"tzdata.zi", "+VERSION"} {
		b, _ := read(name) // each system has one at most
		if m := zoneVersion.FindSubmatch(b); m != nil && string(m[1]) > string(own) {
			return zoneDatabase{string(m[1]) + " (system)", read}
		}
	}
	return zoneDatabase{string(own) + " (embedded)", readEmbedded}
}

func readEmbedded(name string) ([]byte, error) {
	z, err := gzip.NewReader(strings.NewReader(embeddedZones))
	if err != nil {
		return nil, err
	}
	for files := tar.NewReader(z); ; {
		h, err := files.Next()
		if err != nil {
			return nil, err
		}
		if h.Name == "./"+name {
			return io.ReadAll(files)
		}
	}
}

func (d zoneDatabase) load(name string) (*time.Location, error) {
	for _, read := range []func(string) ([]byte, error){d.read, readEmbedded} { // some systems omit old names
		b, _ := read(name) // no data is invalid data
		if zone, err := time.LoadLocationFromTZData(name, b); err == nil {
			return zone, nil
		}
	}
	return nil, fs.ErrNotExist
}

// ZoneVersion returns the version and the source of the time zone data in use.
func ZoneVersion() string { return database().version }

// Zone returns the IANA time zone with the given name.
func Zone(name string) (*time.Location, error) {
	if name == "UTC" {
		return time.UTC, nil
	}
	if zone, ok := zones.Load(name); ok {
		return zone.(*time.Location), nil
	}
	if zoneName.MatchString(name) {
		if zone, err := database().load(name); err == nil {
			zones.Store(name, zone)
			return zone, nil
		}
	}
	return nil, fmt.Errorf("%.80q is not an IANA time zone", name)
}
