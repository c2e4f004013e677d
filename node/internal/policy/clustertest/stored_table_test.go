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

The tables list every kind of row that a cluster stores, and how each operation treats it. For example, a fleet's purge, an erasure and retention each delete a ` + "`step`" + ` together with its task. The step counts towards the fleet's quota, and a backup restores it.

## Legend

| Column | Question |
|---|---|
| Purge | How does ` + "`fleet remove --purge`" + ` delete a fleet's rows? |
| Erasure | Which [erasure](../govern/erasure.md) deletes the row's text? |
| Retention | When is the row deleted without a request? |
| Quota | What limits the size of these rows? |
| Backup | A backup has every row. What does a restore do with it? |
| Rescue | How does a [rescue](../operate/troubleshooting.md#rescue-a-single-node) report or repair a lost row? |

| Column | Value | Meaning |
|---|---|---|
| Purge | with its task | The row is deleted with its task. |
| Purge | with its owner | The row is deleted with the key or object that it belongs to, such as a budget's account with the budget. |
| Purge | by its command | The purge calls the same API operation as the command that deletes such an object. |
| Purge | as a resource | The purge deletes the row with the general operation for resources. |
| Purge | deleted | The purge deletes the row directly. |
| Purge | awaited | The shard's leader deletes the row once its schedule or limit is gone, and the purge waits for that. |
| Purge | kept | The row stays, as the audit log does. |
| Purge | no fleet | The row belongs to no fleet, so the purge ignores it. |
| Erasure | with its task | Erasing the row's task deletes the text. |
| Erasure | with its key | Erasing the key of a keyed workflow deletes the text. |
| Erasure | - | The row has no text of a task or a key. |
| Retention | with its task | The row is deleted when its task's retention ends. |
| Retention | as a key | The row is kept for as long as an idempotency key. |
| Retention | own lifetime | The row has an expiry of its own, such as a reservation's. |
| Retention | while in use | The row is deleted once it is no longer needed, such as an ` + "`open_task`" + ` when the task finishes. |
| Retention | newest | The newest rows are kept, and old rows make room for new ones. |
| Retention | - | The row stays until a request deletes it. |
| Quota | stored bytes | The row counts towards its fleet's ` + "`max_stored_bytes`" + `. |
| Quota | own limit | The kind has a limit of its own; see [Limits](limits.md). |
| Quota | - | The limits of other kinds also bound this kind. |
| Backup | restored | The restored cluster has the backup's rows. |
| Backup | reset | The restored cluster replaces the backup's rows with its own. |
| Rescue | task counted | The row's task is lost. The report gives the number of lost tasks. |
| Rescue | task named | The row's task is incomplete. The report gives its ID. |
| Rescue | counted | The report gives the number of lost rows of this kind. |
| Rescue | rebuilt | The rescue rebuilds the row from other rows. |
| Rescue | warning | The report names only the damaged files, and not the lost rows. |
`

func TestReferenceOfStoredKinds(t *testing.T) {
	columns := []string{"Kind", "Purge", "Erasure", "Retention", "Quota", "Backup", "Rescue"}
	page := storedKindsIntroduction
	var place shard.Place
	for _, k := range shard.StoredKinds {
		if k.Place != place {
			place = k.Place
			page += "\n## " + string(place) + "\n" + refpage.Header(columns...)
		}
		cells := []string{refpage.Code(k.Name), string(k.Purge), string(k.Erasure), string(k.Retention), string(k.Quota), string(k.Backup), string(k.Rescue)}
		for i := range cells {
			if cells[i] == "" {
				cells[i] = "-"
			}
			if i > 0 && !strings.Contains(storedKindsIntroduction, "| "+columns[i]+" | "+cells[i]+" |") {
				t.Errorf("%s has the value %q in the column %s, want a value that the legend defines", k.Name, cells[i], columns[i])
			}
		}
		page += refpage.Row(cells...)
	}
	refpage.Check(t, repositoryRoot+"/docs/reference/stored-kinds.md", page)
}
