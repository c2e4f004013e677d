package faultdisk

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"regexp"
	"slices"
)

var serialNumber = regexp.MustCompile(`[0-9][0-9a-f]*`)

// Pick returns the relative path of a nonempty file below dir, outside the directories that match the pattern skip.
//
// Half of the picks are weighted by size, like the faults of a device. The others are uniform over the kinds of
// files, so that small files are hit too. The paths of one kind differ only in their numbers.
func Pick(rng *rand.Rand, dir, skip string) (string, error) {
	var total int64
	var bySize string
	kinds := map[string][]string{}
	weighted := rng.IntN(2) == 0
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if skipped, _ := path.Match(skip, name); skipped && d.IsDir() {
			return fs.SkipDir
		}
		info, err := d.Info()
		if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
			return err
		}
		kind := serialNumber.ReplaceAllString(name, "")
		kinds[kind] = append(kinds[kind], name)
		total += info.Size()
		if rng.Int64N(total) < info.Size() {
			bySize = name
		}
		return nil
	})
	if err == nil && total == 0 {
		err = fmt.Errorf("%s has no file to damage", dir)
	}
	if err != nil || weighted {
		return bySize, err
	}
	names := kinds[slices.Sorted(maps.Keys(kinds))[rng.IntN(len(kinds))]]
	return names[rng.IntN(len(names))], nil
}

// FlipBit durably flips one bit of a nonempty file, and returns its byte offset.
func FlipBit(rng *rand.Rand, name string) (int64, error) {
	return damage(rng, name, func(f *os.File, at int64, old byte) error {
		_, err := f.WriteAt([]byte{old ^ 1<<rng.IntN(8)}, at)
		return err
	})
}

// Truncate durably shortens a nonempty file, and returns its new size.
func Truncate(rng *rand.Rand, name string) (int64, error) {
	return damage(rng, name, func(f *os.File, at int64, _ byte) error { return f.Truncate(at) })
}

// damage calls change with a random offset before the file's preallocated space.
func damage(rng *rand.Rand, name string, change func(f *os.File, at int64, old byte) error) (int64, error) {
	content, err := os.ReadFile(name)
	if err != nil {
		return 0, err
	}
	at := rng.Int64N(int64(max(1, len(bytes.TrimRight(content, "\x00")))))
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return 0, err
	}
	return at, errors.Join(change(f, at, content[at]), f.Sync(), f.Close())
}
