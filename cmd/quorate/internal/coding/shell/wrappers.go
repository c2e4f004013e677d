package shell

import (
	"slices"
	"strings"
)

// wrapper describes a program that runs the command in its arguments.
type wrapper struct {
	verbs   string // subcommands that run a command, of which a + joins consecutive words; * means none is needed
	valued  string // options that take a value
	chdir   string // options whose value is the command's directory
	script  string // options whose value is a shell line
	starts  string // options that the command follows
	own     string // its own subcommands that are named like other programs
	idle    string // options with which no command runs
	detach  string // options with which it does not wait for the command; * means always
	skip    int    // operands before the command, such as a host
	dashes  bool   // the command follows --
	joins   bool   // it joins the command's words into a shell line
	remote  bool
	repeats bool
	fails   bool // it can fail although the command succeeds
}

const (
	nodeValued   = "-p --package -c --call -C --dir --cwd --prefix -F --filter --workspace --registry"
	dockerValued = "-e --env --env-file -u --user -w --workdir -v --volume -p --publish --name --network --net --entrypoint --platform --mount -l --label " +
		"-f --file --project-name --profile --project-directory -H --host --context --add-host -m --memory --cpus --pull --index"
	kubeValued = "-n --namespace --context --kube-context --kubeconfig -c --container -f --filename -l --selector -o --output --cluster --user --as"
)

var wrappers = map[string]wrapper{
	"env":                           {valued: "-u --unset -C --chdir -S --split-string", chdir: "-C --chdir", script: "-S --split-string"},
	"sudo doas":                     {valued: "-u --user -g --group -h --host -p --prompt -C -D --chdir -R -T -U", chdir: "-D --chdir", idle: "-l --list -v", detach: "-b"},
	"su runuser":                    {valued: "-c --command -s --shell -g -u", script: "-c --command", dashes: true},
	"timeout gtimeout":              {valued: "-s --signal -k --kill-after", skip: 1, fails: true},
	"command builtin":               {idle: "-v -V"},
	"exec":                          {valued: "-a"},
	"nice ionice stdbuf time":       {valued: "-n -c -i -o -e -f --adjustment --format --output"},
	"nohup unbuffer chronic noglob": {},
	"caffeinate busybox corepack":   {},
	"cross-env cross-env-shell":     {},
	"setsid":                        {detach: "*"},
	"strace ltrace xvfb-run":        {valued: "-o -e -p -s -n"},
	"taskset gosu su-exec":          {skip: 1},
	"chroot":                        {skip: 1, remote: true},
	"flock":                         {valued: "-w --timeout -E -c --command", script: "-c --command", skip: 1},
	"script":                        {valued: "-c --command", script: "-c --command", skip: 1, detach: "*"},
	"watch":                         {valued: "-n --interval", joins: true, repeats: true},
	"retry":                         {valued: "-t --times -d --delay", repeats: true},
	"sshpass":                       {valued: "-p -f -d"},
	"ssh":                           {valued: "-b -c -D -E -e -F -I -i -J -L -l -m -O -o -p -R -S -W -w", skip: 1, joins: true, remote: true, fails: true, detach: "-f"},
	"npx pnpx bunx":                 {valued: nodeValued + " -w", script: "-c --call"},
	"npm":                           {verbs: "exec x", valued: nodeValued + " -w", script: "-c --call"},
	"pnpm yarn bun":                 {verbs: "exec dlx x run *", valued: nodeValued, chdir: "-C --dir --cwd", own: "install rm ln unlink patch set test"},
	"bundle rbenv pyenv asdf":       {verbs: "exec"},
	"uv":                            {verbs: "run tool+run", valued: "--with --from --python -p --project --directory --group --extra --env-file --package", chdir: "--directory"},
	"uvx":                           {valued: "--with --from --python -p"},
	"poetry pipenv pdm hatch pipx":  {verbs: "run", valued: "-C --directory --spec -e --env"},
	"conda mamba micromamba pixi":   {verbs: "run", valued: "-n --name -p --prefix -e"},
	"rye devbox railway heroku":     {verbs: "run", valued: "-a --app -s --service -e --environment"},
	"composer":                      {verbs: "exec"},
	"go":                            {verbs: "run tool", valued: "-tags -ldflags -C -mod"},
	"deno":                          {verbs: "run", valued: "-c --config"},
	"direnv":                        {verbs: "exec", skip: 1},
	"dotenv env-cmd":                {verbs: "run *", valued: "-e -f -v -c"},
	"aws-vault mise doppler op":     {verbs: "exec x run", dashes: true},
	"dotenvx infisical chamber":     {verbs: "exec run", dashes: true},
	"nix":                           {verbs: "develop shell", starts: "-c --command"},
	"tmux":                          {verbs: "new new-session new-window neww split-window splitw send-keys send", valued: "-s -n -t -c -e -x -y -L -S -F", chdir: "-c", joins: true, detach: "*"},
	"screen":                        {valued: "-S -c -t -T -h -p -Logfile", idle: "-r -x -X -l", detach: "*"},
	"gcloud":                        {verbs: "compute+ssh", valued: "--command --project --zone", script: "--command", dashes: true, remote: true, fails: true},
	"nix-shell":                     {valued: "--run --command", script: "--run --command", dashes: true},
	"docker podman nerdctl":         {verbs: "exec run container+exec container+run compose+exec compose+run", valued: dockerValued, skip: 1, remote: true, detach: "-d --detach"},
	"docker-compose podman-compose": {verbs: "exec run", valued: dockerValued, skip: 1, remote: true, detach: "-d --detach"},
	"kubectl oc":                    {verbs: "exec run", valued: kubeValued, dashes: true, remote: true, fails: true},
	"vagrant":                       {verbs: "ssh", valued: "-c --command", script: "-c --command", dashes: true, remote: true, fails: true},
	"fly flyctl":                    {verbs: "ssh+console", valued: "-C --command -a --app", script: "-C --command", dashes: true, remote: true, fails: true},
	"quorate":                       {verbs: "action+run agent+run reservation+hold", dashes: true, detach: "*"},
}

// unwrap visits the commands that c runs. It returns false if c runs none.
func (w *walker) unwrap(c *command) (out output, ok bool) {
	f := c.flow
	f.parent, out.unknown = c, true
	switch name := strings.TrimRight(c.name, "0123456789."); {
	case strings.Contains(c.path, "/") && w.isCreatedScript(c.path):
		defer w.subshell()()
		w.params, w.errexit, w.pipefail = c.args, false, false
		f.stdin = w.fileContent(word{text: c.path})
		return w.sourceInput(f), true
	case has("sh bash zsh dash ksh ash fish", name):
		return w.shell(c, f), true
	case c.name == "eval":
		c.wraps = true
		return w.source(joinWords(c.args).text, f), true
	case c.name == "trap" && len(c.args) > 1:
		defer func() { w.mayExit = true }()
		defer w.subshell()()
		return w.source(c.args[0].text, f.hidden()), true
	case c.name == "source" || c.name == ".":
		return w.scriptFile(c, c.args, f), true
	case c.name == "xargs" || c.name == "parallel":
		w.xargs(c, f)
	case c.name == "git":
		w.foreach(c, f.hidden())
		return out, false
	case c.name == "find":
		out.files = w.find(c, f)
	case has("python pypy py node nodejs tsx ts-node zx ruby perl php pwsh powershell", name):
		w.interpreter(c, name, f)
	case c.name == "concurrently":
		for _, line := range parseArgs(c.args, "-n --names -c -p").operands {
			end := w.subshell()
			w.source(line.text, f.hidden())
			end()
		}
	default:
		if x, ok := lookup(wrappers, c.name); ok {
			return w.wrapped(c, x, f)
		}
		return out, false
	}
	return out, true
}

// afterVerb returns the arguments that follow the wrapper's subcommand, and the options before them.
func (x wrapper) afterVerb(args []word) (a arguments, ok bool) {
	if a = leadingArgs(args, x.valued); x.verbs == "" {
		return a, true
	}
	for verb := range strings.FieldsSeq(x.verbs) {
		rest, matched := a, true
		for name := range strings.SplitSeq(verb, "+") {
			if matched = matched && rest.first() == name; matched {
				next := leadingArgs(rest.after(1), x.valued)
				rest.options, rest.operands = slices.Concat(rest.options, next.options), next.operands
			}
		}
		if matched || verb == "*" {
			return rest, true
		}
	}
	return a, false
}

// imagePrograms maps container images to the program that is their entry point.
var imagePrograms = map[string]string{"terraform": "terraform", "opentofu": "tofu", "kubectl": "kubectl", "helm": "helm", "aws-cli": "aws", "flyway": "flyway"}

// commandIn returns the words of the wrapped command. It adds the wrapper's remaining options to a.
func (x wrapper) commandIn(c *command, a *arguments) []word {
	if x.starts != "" {
		if i := slices.IndexFunc(c.args, func(w word) bool { return has(x.starts, w.text) }); i >= 0 {
			return c.args[i+1:]
		}
		return nil
	}
	if x.dashes {
		all := parseArgs(c.args, x.valued)
		if a.options = all.options; all.dashes < 0 {
			return nil
		}
		return all.after(all.dashes)
	}
	if x.skip == 0 {
		return a.operands
	}
	if x.valued == dockerValued {
		image, _, _ := strings.Cut(programName(word{text: a.first()}), ":")
		if entry := a.values("--entrypoint"); len(entry) > 0 && entry[0].text != "" {
			return append(entry[:1], a.after(1)...)
		} else if name := imagePrograms[image]; name != "" && len(entry) == 0 && strings.Contains(a.first(), "/") {
			return append([]word{{text: name}}, a.after(1)...)
		}
	}
	rest := leadingArgs(a.after(x.skip), x.valued) // options may also follow the host or container
	a.options = slices.Concat(a.options, rest.options)
	return rest.operands
}

func (w *walker) wrapped(c *command, x wrapper, f flow) (out output, ok bool) {
	a, ok := x.afterVerb(c.args)
	if !ok || a.has("--help") || has(x.own, a.first()) {
		return out, false
	}
	if c.wraps = true; a.has(x.idle) {
		return textOutput(word{text: a.first()}), true
	}
	words := x.commandIn(c, &a)
	f.remote, f.repeats, f.failure = f.remote || x.remote, f.repeats || x.repeats, f.failure && !x.fails
	if x.repeats || x.detach == "*" || a.has(x.detach) {
		f = f.hidden()
	}
	if c.name == "exec" && len(words) > 0 {
		defer func() { w.mayExit = true }()
	}
	if c.name != "command" && c.name != "builtin" {
		defer w.subshell()()
	}
	for _, dir := range a.values(x.chdir) {
		w.chdir(dir)
	}
	env := slices.Clip(c.env)
	for !x.joins && len(words) > 0 && (isAssignment(words[0].text) || words[0].text == "-") {
		env, words = append(env, words[0].text), words[1:]
	}
	if c.name == "yarn" && len(words) > 2 && words[0].text == "workspace" {
		words = words[2:]
	}
	if lines := a.values(x.script); len(lines) > 0 || x.joins && len(words) > 0 {
		w.errexit, w.pipefail = false, false
		return w.source(joinWords(append(lines, words...)).text, f), true
	}
	if c.name == "ssh" {
		return w.sourceInput(f), true
	}
	c.wraps = len(words) > 0
	return w.run(words, env, f), true
}

func isAssignment(text string) bool {
	name, _, ok := strings.Cut(text, "=")
	return ok && name != "" && !strings.ContainsAny(name, "/ -")
}

// sourceInput visits the standard input of a shell.
func (w *walker) sourceInput(f flow) output {
	in := f.stdin
	if f.stdin = (output{}); in.source != "" {
		return w.run([]word{{text: in.source}}, nil, f)
	}
	f.parent.wraps = !in.unknown
	return w.source(in.text(), f)
}

func (w *walker) shell(c *command, f flow) output {
	a := leadingArgs(c.args, "-o -O --rcfile --init-file")
	if a.has("-n --version --help") {
		c.wraps = true
		return output{unknown: true}
	}
	defer w.subshell()()
	w.errexit, w.pipefail, w.exported = a.has("-e"), slices.Contains(texts(a.values("-o")), "pipefail"), nil
	for _, assignment := range c.env {
		name, value, _ := strings.Cut(assignment, "=")
		w.setVar(name, word{text: value, unknown: strings.Contains(value, "$")})
		w.export(name)
	}
	switch {
	case a.has("-c"):
		c.wraps, w.params = true, a.after(2)
		return w.source(a.first(), f)
	case len(a.operands) == 0 || a.has("-s") || a.first() == "-" || a.first() == "/dev/stdin":
		w.params = a.operands
		return w.sourceInput(f)
	}
	return w.scriptFile(c, a.operands, f)
}

// isCreatedScript reports whether the line has written a shell script to a file.
func (w *walker) isCreatedScript(name string) bool {
	text := w.script.created[absolute(w.dir, name)].text()
	first, _, _ := strings.Cut(text, "\n")
	return w.spend(len(text)) && text != "" && (strings.HasSuffix(name, ".sh") || strings.HasPrefix(first, "#!") && strings.HasSuffix(first, "sh"))
}

// scriptFile treats a script as a program of that name, unless it is a process substitution.
func (w *walker) scriptFile(c *command, words []word, f flow) output {
	if len(words) > 0 && words[0].content != nil {
		f.stdin = *words[0].content
		return w.sourceInput(f)
	}
	if len(words) > 0 && !strings.Contains(words[0].text, "/") && !words[0].unknown {
		words = append([]word{{text: "./" + words[0].text}}, words[1:]...)
	}
	return w.run(words, c.env, f)
}

func (w *walker) interpreter(c *command, name string, f flow) {
	valued, inline, check := "-e -E -p --eval --print -r --require --import --loader --env-file -I", "-e -E -p --eval --print", "-c --check --test -l"
	switch name {
	case "python", "pypy", "py":
		valued, inline, check = "-c -W -X", "-c", ""
	case "perl", "ruby":
		valued, inline, check = perlValued, "-e -E", "-c"
	case "php":
		valued, inline = "-r -d", "-r"
	case "pwsh", "powershell":
		if i := slices.IndexFunc(c.args, func(a word) bool { return has("-c -command", strings.ToLower(a.text)) }); i >= 0 {
			defer w.subshell()()
			w.source(joinWords(c.args[i+1:]).text, f.hidden())
			return
		}
		valued, inline, check = "-ExecutionPolicy", "", ""
	}
	a := leadingArgs(c.args, valued)
	code := joinWords(a.values(inline)).text
	switch {
	case a.has(check):
		return
	case code == "" && len(a.operands) > 0 && a.first() != "-": // also python -m MODULE
		w.run(a.operands, c.env, f)
		return
	case code == "":
		code = f.stdin.text()
	}
	w.inlineCode(code, f)
}

func (w *walker) xargs(c *command, f flow) {
	a := leadingArgs(c.args, "-I -n -P -L -d -E -s -a -j --max-args --max-procs --delimiter --arg-file --jobs")
	words, input := a.operands, f.stdin.words()
	if i := slices.Index(texts(words), ":::"); i >= 0 {
		words, input = words[:i], words[i+1:]
	} else if len(f.stdin.files) == 0 && !f.stdin.unknown {
		input = nil
		for _, text := range strings.Fields(f.stdin.text()) {
			input = append(input, word{text: text})
		}
	}
	c.wraps, f = true, f.hidden()
	f.repeats, f.stdin = true, output{}
	placeholder := "{}"
	if v := a.values("-I"); len(v) > 0 && v[0].text != "" {
		placeholder = v[0].text
	}
	if len(words) > 0 && !slices.ContainsFunc(words, func(w word) bool { return strings.Contains(w.text, placeholder) }) {
		words = append(slices.Clip(words), word{text: placeholder})
	}
	w.run(w.replace(words, placeholder, input), c.env, f)
}

// replace substitutes values for the placeholder of xargs or find.
func (w *walker) replace(words []word, placeholder string, values []word) (out []word) {
	for _, x := range words {
		if x.text == placeholder && w.spend(size(values)) {
			out = append(out, values...)
			continue
		}
		if strings.Contains(x.text, placeholder) {
			x.text, x.unknown = strings.ReplaceAll(x.text, placeholder, "$_"), true
		}
		out = append(out, x)
	}
	return out
}

// find visits the commands of -exec and -delete, and returns the files that find selects.
func (w *walker) find(c *command, f flow) []word {
	args := c.args
	for len(args) > 0 && has("-H -L -P -E", args[0].text) {
		args = args[1:]
	}
	n := slices.IndexFunc(args, func(a word) bool { return strings.HasPrefix(a.text, "-") || a.text == "(" || a.text == "!" })
	if n < 0 {
		n = len(args)
	}
	files := trees(args[:n], findNames(args[n:]))
	c.wraps, f = true, f.hidden()
	f.repeats = true
	for i := n; i < len(args) && !w.stopped; i++ {
		switch args[i].text {
		case "-delete":
			if !findsOnlyDirectories(args[n:i]) { // -delete removes a directory only if it is empty
				w.run(append([]word{{text: "rm"}, {text: "--"}}, files...), nil, f)
			}
		case "-exec", "-execdir", "-ok", "-okdir":
			start := i + 1
			for i < len(args) && args[i].text != ";" && args[i].text != "+" {
				i++
			}
			w.run(w.replace(args[start:i], "{}", files), c.env, f)
		}
	}
	return files
}

// findsOnlyDirectories reports whether a find expression certainly selects no file.
func findsOnlyDirectories(args []word) (only bool) {
	for i, a := range args {
		if a.unknown || a.text != "" && has("-o -or , ( -exec -execdir", a.text) {
			return false
		}
		only = only || a.text == "-type" && i+1 < len(args) && args[i+1].text == "d" && (i == 0 || !has("! -not", args[i-1].text))
	}
	return only
}

// findNames returns the -name patterns of which every selected file matches one, or nil if there are none.
func findNames(args []word) []string {
	var names []word
	named := false // the current alternative has a -name test
	for i, a := range args {
		switch {
		case a.text == "-name" && i+1 < len(args) && (i == 0 || !has("! -not", args[i-1].text)):
			names, named = append(names, args[i+1]), true
		case a.text == "-o" || a.text == "-or":
			if !named && (i == 0 || args[i-1].text != "-prune") {
				return nil
			}
			named = false
		case a.text == "(" && i > 0 && has("! -not", args[i-1].text):
			return nil
		}
	}
	if !named {
		return nil
	}
	return namePatterns(names)
}
