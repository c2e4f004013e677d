package repo

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// People squash, rebase and reword a crew's commits, and then delete its branch. Neither a commit's ID nor
// its trailers survive that, so the clone keeps each original commit under MergedRefs and compares content.
//
// A change counts as present only with evidence. One that was edited during a squash may not be found, so
// its absence is a reason to ask a person, never to repeat the task.

// MergedRefs is the prefix of the refs that keep merged commits, by task ID. They are never pushed.
const MergedRefs = "refs/quorate-crew/merged/"

const (
	maxRemembered = 10_000 // refs below MergedRefs
	maxSquashed   = 200    // later commits with which a commit may have been squashed
	maxCandidates = 20     // commits of a branch that are examined as the possible squash
	maxBranches   = 5      // branches that are compared by content
)

// Remember keeps the commits of merged tasks, given by task ID. It skips those that the clone lacks.
func (r *Repo) Remember(ctx context.Context, commits map[string]string) error {
	out, err := r.git(ctx, "for-each-ref", "--sort=-committerdate", "--format=%(objectname) %(refname)", MergedRefs)
	if err != nil {
		return err
	}
	var updates strings.Builder
	known := map[string]string{}
	for line := range strings.Lines(out) {
		commit, ref, _ := strings.Cut(strings.TrimSpace(line), " ")
		known[ref] = commit
		if len(known) > maxRemembered {
			updates.WriteString("delete " + ref + "\n")
		}
	}
	for task, commit := range commits {
		if known[MergedRefs+task] != commit && r.Has(ctx, commit) {
			updates.WriteString("update " + MergedRefs + task + " " + commit + "\n")
		}
	}
	if updates.Len() > 0 {
		_, err = r.run(context.WithoutCancel(ctx), r.Root, updates.String(), settings, "update-ref", "--stdin")
	}
	return err
}

// Has reports whether id is the full ID of a commit in this clone.
func (r *Repo) Has(ctx context.Context, id string) bool {
	commit, _ := r.resolve(ctx, id)
	return commit != "" && commit == id
}

// mention returns the option of git log that finds a task's trailer, also inside a squash's message.
func mention(task string) string {
	return "--grep=^[[:space:]]*" + trailer + ": " + regexp.QuoteMeta(task) + "[[:space:]]*$"
}

// Find returns the commit with which a task was merged, or "". Unless the clone remembers it, Find searches
// tip, HEAD and the default targets, back to since if that is set.
func (r *Repo) Find(ctx context.Context, task, tip string, since time.Time) (string, error) {
	if commit, err := r.resolve(ctx, MergedRefs+task); commit != "" || err != nil {
		return commit, err
	}
	return r.git(ctx, "rev-list", "-1", "--ignore-missing", "-E", mention(task), "--max-age="+strconv.FormatInt(max(since.Unix(), 0), 10),
		"--branches=crew/*", "--remotes=*/crew/*", "HEAD", cmp.Or(tip, "HEAD"), "--")
}

// History finds changes on branches. It caches its results, and is not safe for concurrent use.
type History struct {
	repo     *Repo
	absorbed map[[2]string]bool // by tip and commit
}

// History returns a History with an empty cache.
func (r *Repo) History() *History { return &History{r, map[[2]string]bool{}} }

// list returns the words that a git command prints. A failure gives none, because it is no evidence.
func (h *History) list(ctx context.Context, args ...string) []string {
	out, err := h.repo.git(ctx, args...)
	if err != nil {
		return nil
	}
	return strings.FieldsFunc(out, func(c rune) bool { return c == ' ' || c == '\n' }) // a ref may contain other spaces
}

// Includes reports whether tip has the change of a task's commit. The task may be empty.
func (h *History) Includes(ctx context.Context, tip, task, commit string) bool {
	if h.repo.Contains(ctx, tip, commit) {
		return !h.reverted(ctx, tip, commit)
	}
	if copies := h.list(ctx, "rev-list", "-1", "--ignore-missing", "-E", mention(task), tip, "^"+commit, "--"); len(copies) > 0 {
		return !h.reverted(ctx, tip, copies[0])
	}
	if !h.repo.Has(ctx, commit) {
		return false
	}
	// A later commit of the same squash may have overwritten the change.
	later := h.list(ctx, "for-each-ref", "--contains="+commit, "--sort=committerdate", "--count="+strconv.Itoa(maxSquashed), "--format=%(objectname)", MergedRefs, heads)
	for _, last := range slices.Backward(later) {
		if h.Absorbed(ctx, tip, last) {
			return !h.reverted(ctx, last, commit)
		}
	}
	return h.Absorbed(ctx, tip, commit) || slices.Contains(h.list(ctx, "cherry", tip, commit, commit+"^"), "-")
}

// reverted reports whether git revert has undone a commit in the history of tip.
func (h *History) reverted(ctx context.Context, tip, commit string) bool {
	reverts := h.list(ctx, "rev-list", "-1", "--grep=^This reverts commit "+commit, tip, "^"+commit, "--")
	return len(reverts) > 0 && !h.reverted(ctx, tip, reverts[0])
}

// Absorbed reports whether commit and its ancestors were merged into tip in any way: at some point in the
// history of tip, merging commit would have changed nothing.
func (h *History) Absorbed(ctx context.Context, tip, commit string) bool {
	key := [2]string{tip, commit}
	if _, known := h.absorbed[key]; !known {
		h.absorbed[key] = h.repo.Contains(ctx, tip, commit) ||
			slices.ContainsFunc(h.candidates(ctx, tip, commit), func(at string) bool { return h.addsNothing(ctx, at, commit) && !h.reverted(ctx, tip, at) })
	}
	return h.absorbed[key]
}

// candidates returns tip, and the first commits of its own history that change a file that commit changes.
func (h *History) candidates(ctx context.Context, tip, commit string) []string {
	out, _ := h.repo.git(ctx, "diff-tree", "-r", "-z", "--name-only", "--no-commit-id", commit, "--") // without files, any commit is a candidate
	files := paths(out)
	args := []string{"--literal-pathspecs", "rev-list", "--reverse", tip, "^" + commit, "--"}
	list := h.list(ctx, append(args, files[:min(len(files), maxCandidates)]...)...)
	return append([]string{tip}, list[:min(len(list), maxCandidates)]...)
}

// addsNothing reports whether merging commit into at would change no file.
func (h *History) addsNothing(ctx context.Context, at, commit string) bool {
	merged, err := h.repo.git(ctx, "merge-tree", "--write-tree", "--no-messages", at, commit)
	if exitedWith(err, 1) {
		return false
	} else if err != nil {
		merged = commit // git before 2.38 recognizes only identical trees
	}
	_, err = h.repo.git(ctx, "diff-tree", "-r", "--quiet", at, merged, "--")
	return err == nil
}

// Locate returns a local or fetched branch that includes a task's commit, or "". It prefers the branch into.
func (h *History) Locate(ctx context.Context, task, commit, into string) string {
	branches := h.branches(ctx, into)
	for _, b := range branches[:min(len(branches), maxBranches)] {
		if h.Includes(ctx, b.tip, task, commit) {
			return b.name
		} else if h.repo.Contains(ctx, b.tip, commit) {
			return "" // it was reverted, whatever older branches have
		}
	}
	if others := h.branches(ctx, into, "--contains="+commit); len(others) > 0 {
		return others[0].name
	}
	return ""
}

type branchTip struct {
	name, tip string
	rank      int
}

// branches lists into, the checked-out and the main branches, and then the others from the newest. It omits
// the tasks' branches.
func (h *History) branches(ctx context.Context, into string, filter ...string) (list []branchTip) {
	args := append([]string{"for-each-ref", "--sort=-committerdate", "--format=%(objectname) %(refname) -%(HEAD)"}, filter...)
	for words := range slices.Chunk(h.list(ctx, append(args, heads, "refs/remotes/")...), 3) {
		name, local := strings.CutPrefix(words[1], heads)
		if !local {
			_, name, _ = strings.Cut(strings.TrimPrefix(name, "refs/remotes/"), "/")
		}
		if name != "HEAD" && !strings.HasPrefix(name, Branch("")) {
			rank := slices.Index([]bool{name == into, name == "main" || name == "master", words[2] == "-*", true}, true)
			list = append(list, branchTip{name, words[0], rank})
		}
	}
	slices.SortStableFunc(list, func(a, b branchTip) int { return a.rank - b.rank })
	return list
}

// Behind returns the commit of HEAD, and the number of its commits that tip lacks.
func (r *Repo) Behind(ctx context.Context, tip string) (head string, commits int, err error) {
	if head, err = r.resolve(ctx, "HEAD"); head == "" {
		return "", 0, err
	}
	out, err := r.git(ctx, "rev-list", "--count", head, "^"+tip, "--")
	commits, parseErr := strconv.Atoi(out)
	return head, commits, cmp.Or(err, parseErr)
}

// CreatedByCrew reports whether a crew created the local target branch.
func (r *Repo) CreatedByCrew(ctx context.Context, branch string) bool {
	log, err := r.git(ctx, "log", "--walk-reflogs", "--format=%gs", heads+branch, "--")
	if r.Remote != "" || err != nil || !strings.HasSuffix("\n"+log, "\nquorate crew") {
		return false
	}
	// If older entries have expired, the branch has a value before the first entry.
	before, _ := r.resolve(ctx, branch+"@{"+strconv.Itoa(strings.Count(log, "\n")+1)+"}")
	tracked, _ := r.resolve(ctx, "refs/remotes/origin/"+branch)
	return before == "" && tracked == ""
}
