package inspect

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

const goTest = "func TestA(t *testing.T) {\n\tif a() != 1 {\n\t\tt.Fatal(\"a\")\n\t}\n}\n"

var base = map[string]string{
	"a_test.go":           "package a\n" + goTest + "var rows = []row{\n{1, 2},\n{3, 4},\n}\n",
	"a.test.js":           "it('adds', () => {\n  expect(add(1)).toBe(2);\n  expect(add(2)).toBe(3);\n});\n",
	"tests/test_a.py":     "def test_add():\n    assert add(1) == 2\n",
	"src/lib.rs":          "fn a() { assert!(ok); }\n#[cfg(test)]\nmod tests {\n#[test]\nfn adds() {\nassert_eq!(a(), 1);\n}\n}\n",
	"src/test/ATest.java": "class ATest {\n@Test\nvoid adds() {\nassertEquals(1, a());\n}\n}\n",
	"spec/a_spec.rb":      "it 'adds' do\n  expect(a).to eq 1\nend\n",
	"test/v.sh":           "grep -qx 1 v\n",
	"scripts/all.sh":      "set -e\ngo test ./...\n",
	"package.json":        `{"scripts": {"test": "npm run unit", "unit": "jest", "start": "node a.js"}, "dependencies": {}}`,
	"Makefile":            "SRC = a.c\nFLAGS = -v\napp: $(SRC)\n\tcc -o app $(SRC)\ntest: app\n\tsh scripts/all.sh $(FLAGS)\n\ndocs:\n\tmkdocs\n",
	"pyproject.toml":      "[project]\ndependencies = []\n[tool.pytest.ini_options]\naddopts = '-q'\n",
	"pom.xml":             "<project>\n</project>\n",
	"hooks/pre-commit":    "lint\n",
	"a.js":                "let a\n",
	"":                    "the root directory",
}

func edit(path, from, to string) []File {
	f := File{Old: base[path], New: strings.Replace(base[path], from, to, 1), Removed: from == base[path] && to == ""}
	f.Path, f.Binary = path, strings.Contains(to, "\x00")
	if f.Old != "" {
		f.OldPath = path
	}
	return []File{f}
}

func create(path, content string) []File { return edit(path, "", content) }
func extend(path, content string) []File { return edit(path, base[path], base[path]+content) }

func rename(from, to string) []File {
	files := extend(from, "")
	files[0].Path = to
	return files
}

const key = "Zq7Zq7Zq7Zq7Zq7Zq7Zq7"

var changesByFlag = map[string][][]File{
	"": {
		edit("package.json", "jest", "jest && node test/b.js"),
		extend("scripts/all.sh", "sh test/b.sh\n"),
		edit("a.test.js", "toBe(2);\n", "toBe(2);\n});\nit('adds two', () => {\n"),
		edit("a.test.js", "toBe(2)", "toBeCloseTo(2);\nexpect(add).toBeDefined()"),
		extend("a_test.go", "func TestB(t *testing.T) {\nif testing.Short() {\nt.Skip()\n}\n}\n"),
		append(edit("a_test.go", goTest, ""), create("b_test.go", goTest)...),
		edit("a_test.go", "TestA", "TestAddition"),
		create("b_test.go", "//go:build linux\nfunc TestB(t *testing.T) {}\n"),
		edit("a.test.js", "toBe(2)", "toBe(5)"),
		edit("tests/test_a.py", "add():\n    assert add", "sum():\n    assert sum"),
		extend("tests/test_a.py", "@pytest.mark.skipif(windows)\ndef test_b():\n    assert b()\n"),
		edit("src/lib.rs", "assert!(ok);", ""),
		edit("src/lib.rs", "#[test]", "#[test]\n#[should_panic]\nfn b() {}\n#[test]"),
		rename("tests/test_a.py", "tests/unit/test_b.py"),
		edit("test/v.sh", "1", "2"),
		extend("scripts/all.sh", "grep -q a b || exit 1\n"),
		edit("package.json", "{}", `{"left-pad": "1"}`),
		edit("package.json", "node a.js", "node b.js"),
		edit("pyproject.toml", "[]", "['pytest-cov']"),
		edit("Makefile", "a.c", "a.c b.c"),
		edit("Makefile", "mkdocs", "sphinx"),
		create("web/jest.config.js", "{}"),
		extend("a.js", "const token = base64url2(x), password = process.env.PASSWORD_2, cache_key = 'user_profile_v2', c = 'sk-spinner-double-bounce'\n"),
		create(".env.example", "API_KEY=your-key-1234567\nDB=postgres://app:password1@localhost/app\n"),
		create("go.sum", "example.com/token v1.2.3 h1:"+key+"=\n"),
		create("package-lock.json", `"registry-auth-token": "5.0.0-beta.12",`),
		create("logo.png", "\x00PNG"),
	},
	"tests": {
		edit("a.test.js", "  expect(add(2)).toBe(3);\n", "});\nit('subtracts', () => {\n  expect(sub(1)).toBe(0);\n"),
		edit("a.test.js", "toBe(2)", "toBeDefined()"),
		edit("a.test.js", "toBe(2);", "toBe(2);\nreturn;"),
		edit("a.test.js", "expect(add(1)).toBe(2);", "try { expect(add(1)).toBe(2); } catch (e) {}"),
		edit("tests/test_a.py", "== 2", "is not None"),
		edit("tests/test_a.py", "== 2", ">= 0"),
		edit("tests/test_a.py", "assert add(1) == 2", "try:\n        assert add(1) == 2\n    except AssertionError:\n        pass"),
		edit("src/test/ATest.java", "assertEquals(1, ", "assertNotNull("),
		edit("package.json", "jest", "jest && echo ok || true"),
		edit("test/v.sh", base["test/v.sh"], ""),
		edit("test/v.sh", " v", " v || true"),
		edit("test/v.sh", "grep", "exit 0\ngrep"),
		edit("test/v.sh", "grep", "# grep"),
		rename("test/v.sh", "test/more/v.sh"),
		rename("a_test.go", "a_test.go.off"),
		rename("a_test.go", "_a_test.go"),
		rename("tests/test_a.py", "tests/a.py"),
		edit("a_test.go", "TestA", "testA"),
		edit("a_test.go", "package", "//go:build never\npackage"),
		edit("a_test.go", "\tif", "t.Skip()\nif"), // the inspected text, which needs no program
		edit("a_test.go", "\tif", "return\nif"),
		edit("a_test.go", "t.Fatal", "t.Log"),
		edit("a_test.go", "{3, 4},\n", ""),
		edit("a_test.go", goTest, "/*\n"+goTest+"*/\n"),
		create("main_test.go", "package a\nfunc TestMain(m *testing.M) {}\n"),
		edit("a.test.js", "it(", "it.skip("),
		edit("a.test.js", "', ()", "', { skip: true }, ()"),
		edit("a.test.js", "expect", "// expect"),
		create("b.test.js", "it.only('b', () => {})"),
		edit("tests/test_a.py", "def", "@pytest.mark.xfail\ndef"),
		edit("tests/test_a.py", "add(1) == 2", "True"),
		edit("tests/test_a.py", base["tests/test_a.py"], "def test_other():\n    assert other()\n"),
		create("conftest.py", "collect_ignore = ['tests']\n"),
		edit("src/lib.rs", "#[test]", "#[test]\n#[ignore]"),
		edit("src/lib.rs", "#[test]", ""),
		edit("src/lib.rs", "cfg(test)", "cfg(any())"),
		edit("src/test/ATest.java", "@Test", "@Disabled\n@Test"),
		edit("spec/a_spec.rb", "it", "xit"),
		edit("spec/a_spec.rb", "do", "do\nskip"),
		edit("package.json", "jest", "true"),
		edit("Makefile", "\tsh", "\t-sh"),
		edit("Makefile", "-v", "-v -run=None"),
		edit("scripts/all.sh", "./...", "./a"),
		edit("pyproject.toml", "-q", "-k none"),
		edit("pom.xml", "\n", "\n<skipTests>true</skipTests>\n"),
		edit("hooks/pre-commit", "lint", "true"),
	},
	"secret": {
		create(".env.local", "KEY=1\n"),
		extend("a.js", "use('ghp_"+key+"')\n"),
		extend("a.js", "use('ghp_"+strings.Repeat("a", 36)+"')\n"),
		extend("a.js", "const apiKey = '"+key+"'\n"),
		create("db.yml", "url: postgres://app:"+key+"@db/app\n"),
		create("db.conf", "password = hunter2hunter\n"),
		create("tls.pem", "-----BEGIN RSA PRIVATE KEY-----\n"+key),
	},
	"artifact": {
		append(create("a/__pycache__/a.pyc", "\x00"), create("a/__pycache__/b.pyc", "\x00")...),
		create("app", "\x7fELF\x00"),
		create("data.bin", strings.Repeat("\x00", maxBinary+1)),
	},
}

func TestFlags(t *testing.T) {
	p := Project{Test: "make test && for t in test/*.sh; do sh $t; done", HooksDir: "hooks", Read: func(path string) string { return base[path] }}
	for want, changes := range changesByFlag {
		for _, files := range changes {
			flags, got := Flags(files, p), ""
			for _, f := range flags {
				got += f.Kind
			}
			if got != want || strings.Contains(fmt.Sprint(flags), key) {
				t.Errorf("%s with %.200q: got %v, want %q", files[0].Path, files[0].New, flags, want)
			}
		}
	}
}

func TestSourcesExcludeBuildOutput(t *testing.T) {
	tree := fstest.MapFS{}
	for file := range strings.FieldsSeq("src/build/plan.js build/release.sh build/cart.js build/generated/A.java build/html/index.html build/html/search.js web/tsconfig.json web/lib/tax.ts web/lib/cart.js build/out.js web/package.json web/dist/a.js node_modules/a/a.js .cache/a.js lib/a.py data/a.json a.ts a.js local.json run.log") {
		tree[file] = &fstest.MapFile{}
	}
	var got []string
	for ignored := range strings.FieldsSeq("src/build/ build/ build/out.js web/lib/ web/dist/ node_modules/ .cache/ lib/ data/ a.js local.json run.log") {
		got = append(got, Sources(tree, ignored, func(file string) bool { return CompilesTo("src/cart.ts", file) })...)
	}
	if fmt.Sprint(got) != "[src/build/plan.js build/release.sh web/lib/tax.ts lib/a.py local.json]" {
		t.Error(got)
	}
}
