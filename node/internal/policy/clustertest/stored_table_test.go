//go:build integration

package clustertest_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/node/internal/refpage"
)

const repositoryRoot = "../../../.."

var (
	// resourceKindUse matches the kind in the two ways to address a resource.
	resourceKindUse = regexp.MustCompile(`(?m)^[^/\n]*?(?:NewKind\[.*?\]\([\w.]+, |ResourceID\{Kind: )("[^"]+"|(?:\w+\.)?\w+)[,)}]`)
	textConstant    = regexp.MustCompile(`(?m)^(?:const |\t)(\w+) += "([^"]*)"`)
)

// storedID identifies an entry of shard.StoredKinds.
type storedID struct {
	place shard.Place
	id    string
}

// rowPrefixes returns the ledger's constants prefixX and rowX that are characters, with their names.
func rowPrefixes(t *testing.T) map[storedID]string {
	found := map[storedID]string{}
	paths, _ := filepath.Glob(repositoryRoot + "/ledger/*/*.go")
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(file) {
			spec, ok := n.(*ast.ValueSpec)
			if !ok || len(spec.Values) != 1 {
				continue
			}
			literal, ok := spec.Values[0].(*ast.BasicLit)
			if !ok || literal.Kind != token.CHAR {
				continue
			}
			name, prefix := spec.Names[0].Name, literal.Value[1:2]
			switch {
			case strings.HasPrefix(name, "prefix"):
				found[storedID{ledger.InTaskShard, prefix}] = name
			case strings.HasPrefix(name, "row") && dividedTables[prefix] == "":
				found[storedID{ledger.InControlShard, prefix}] = name
			}
		}
	}
	return found
}

// resourceKinds returns the constant kinds by which the node addresses resources, with a file that does so.
func resourceKinds(t *testing.T) map[storedID]string {
	constants, sources := map[string]string{}, map[string]string{}
	for _, top := range []string{"/ledger", "/node"} {
		err := filepath.WalkDir(repositoryRoot+top, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			sources[path] = string(text)
			for _, m := range textConstant.FindAllStringSubmatch(string(text), -1) {
				constants[filepath.Base(filepath.Dir(path))+"."+m[1]] = m[2]
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	found := map[storedID]string{}
	for path, text := range sources {
		if !strings.Contains(text, "NewKind[") && !strings.Contains(text, "ResourceID{Kind:") {
			continue
		}
		for _, m := range resourceKindUse.FindAllStringSubmatch(strings.ReplaceAll(text, "), ", "),\n"), -1) {
			kind := constants[m[1]] + constants[filepath.Base(filepath.Dir(path))+"."+m[1]]
			if m[1][0] == '"' {
				kind = strings.Trim(m[1], `"`)
			}
			if kind != "" { // otherwise it is a variable
				found[storedID{ledger.InResources, kind}] = path
			}
		}
	}
	return found
}

// The classes of documents and destinations are checked by readStore, which rejects a row without an entry.
func TestEveryStoredKindHasAnEntryAndAnExample(t *testing.T) {
	inSource := rowPrefixes(t)
	for id, path := range resourceKinds(t) {
		inSource[id] = path
	}
	var examples []string
	for _, x := range slices.Concat(fleetExamples, clusterExamples) {
		examples = append(examples, strings.Fields(x.kinds)...)
	}
	for _, k := range shard.StoredKinds {
		id := storedID{k.Place, k.ID}
		isClass := k.Place == ledger.InDocuments || k.Place == ledger.InOutlets
		if inSource[id] == "" && !isClass {
			t.Errorf("the entry %s is a duplicate, or the source stores no such kind", k.Name)
		}
		delete(inSource, id)
		if shard.StoredKindNamed(k.Name) != k {
			t.Errorf("two entries have the name %s", k.Name)
		}
		if slices.Contains(examples, k.Name) == (kindsWithoutExample[k.Name] != "") {
			t.Errorf("%s needs exactly one of an example in stored_examples_test.go, and a reason for having none", k.Name)
		}
	}
	for id, where := range inSource {
		t.Errorf("%q (%s, from %s) has no entry in ledger.StoredKinds", id.id, id.place, where)
	}
}

const storedKindsIntroduction = `# Stored data

The tables list every kind of stored row, and how each operation treats it. A dash means that the operation does not apply.

| Column | Meaning |
|---|---|
| Purge | How ` + "`fleet remove --purge`" + ` deletes a fleet's rows. Only those marked "kept" stay, with the audit log. |
| Erasure | The [erasure](erased-data.md) that deletes the row's text. |
| Retention | When the row is deleted without a request. "Newest" means that old rows make room for new ones. |
| Quota | "Stored bytes" count towards the fleet's ` + "`max_stored_bytes`" + `. For an own limit, see [Limits](limits.md). |
| Backup | A backup has every row. A restored cluster replaces those marked "reset". |
| Rescue | How a [rescue](../operate/troubleshooting.md#rescue-a-single-node) reports or repairs a lost row. A "warning" names only the damaged files. |
`

func TestReferenceOfStoredKinds(t *testing.T) {
	page := storedKindsIntroduction
	var place shard.Place
	for _, k := range shard.StoredKinds {
		if k.Place != place {
			place = k.Place
			page += "\n## " + string(place) + "\n" + refpage.Header("Kind", "Purge", "Erasure", "Retention", "Quota", "Backup", "Rescue")
		}
		cells := []string{refpage.Code(k.Name), string(k.Purge), string(k.Erasure), string(k.Retention), string(k.Quota), string(k.Backup), string(k.Rescue)}
		for i := range cells {
			if cells[i] == "" {
				cells[i] = "-"
			}
		}
		page += refpage.Row(cells...)
	}
	refpage.Check(t, repositoryRoot+"/docs/reference/stored-kinds.md", page)
}
