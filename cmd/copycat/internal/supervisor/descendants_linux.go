package supervisor

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// descendant is what /proc says of a process.
type descendant struct {
	pid, parent, group int
	name               string
	stopped            bool
	ignored            uint64 // a bit for each signal, from SIGHUP on
	// nested says that it belongs to another copycat lock, whose supervisor passes signals on to it.
	nested bool
}

// The fields of /proc/PID/stat that follow the name. See proc_pid_stat(5).
const statState, statParent, statGroup, statIgnored = 0, 1, 2, 30

// readProcess reports false for an entry of /proc that is no process, or has ended.
func readProcess(entry string) (p descendant, _ bool) {
	stat, _ := os.ReadFile("/proc/" + entry + "/stat")
	open, shut := bytes.IndexByte(stat, '('), bytes.LastIndexByte(stat, ')') // the name may contain anything
	fields := strings.Fields(string(stat[shut+1:]))
	pid, err := strconv.Atoi(entry)
	if err != nil || open < 0 || len(fields) <= statIgnored {
		return p, false
	}
	p = descendant{pid: pid, name: string(stat[open+1 : shut]), stopped: fields[statState] == "T"}
	p.parent, _ = strconv.Atoi(fields[statParent]) // the kernel writes numbers
	p.group, _ = strconv.Atoi(fields[statGroup])
	p.ignored, _ = strconv.ParseUint(fields[statIgnored], 10, 64)
	return p, true
}

func (p descendant) ignores(s syscall.Signal) bool { return p.ignored&(1<<(s-1)) != 0 }

// commandLine returns the arguments of a process, each ended by a zero byte. It is empty once the process has ended.
func commandLine(pid int) string {
	args, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	return string(args)
}

func (p descendant) isSupervisor() bool {
	return strings.HasPrefix(commandLine(p.pid), supervisorName+"\x00"+superviseWord+"\x00")
}

// signal also resumes the process, which could not act on the signal while it is suspended.
func (p descendant) signal(s syscall.Signal) {
	_ = syscall.Kill(p.pid, s) // it may have ended, or belong to another user
	family{p}.resume()
}

// family lists processes, parents before their children.
type family []descendant

// findDescendants returns those of this process, but for some children.
func findDescendants(except ...int) (all family) {
	children := map[int][]descendant{}
	entries, _ := os.ReadDir("/proc") // this program was started from there
	for _, entry := range entries {
		if p, ok := readProcess(entry.Name()); ok && !slices.Contains(except, p.pid) {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	all = children[os.Getpid()]
	for i := 0; i < len(all); i++ {
		all[i].nested = all[i].nested || all[i].isSupervisor()
		for _, child := range children[all[i].pid] {
			child.nested = all[i].nested
			all = append(all, child)
		}
		delete(children, all[i].pid)
	}
	return all
}

// signal signals each process once, except for the nested ones and those in the process group spared.
func (f family) signal(s syscall.Signal, spared int) {
	for _, target := range f.targets(spared) {
		_ = syscall.Kill(target, s) // as in descendant.signal
	}
	f.resume()
}

// targets returns the arguments for kill(2). It names a whole group where that holds only descendants, which also
// reaches a process that is being forked.
func (f family) targets(spared int) (targets []int) {
	f = slices.DeleteFunc(slices.Clone(f), func(p descendant) bool { return p.nested || p.group == spared })
	led := map[int]bool{} // an orphan can come before the leader of its group
	for _, p := range f {
		if p.group == p.pid {
			led[p.group] = true
		}
	}
	for _, p := range f {
		switch {
		case p.group == p.pid:
			targets = append(targets, -p.group)
		case !led[p.group]:
			targets = append(targets, p.pid)
		}
	}
	return targets
}

func (f family) resume() {
	for _, p := range f {
		if p.stopped {
			_ = syscall.Kill(p.pid, syscall.SIGCONT) // as in descendant.signal
		}
	}
}

// kill spares no process.
func (f family) kill() {
	for i := range f {
		f[i].nested = false
	}
	f.signal(syscall.SIGKILL, 0)
}
