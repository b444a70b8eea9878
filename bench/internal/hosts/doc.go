// Package hosts runs a system's program on real machines, which it reaches through the user's ssh.
//
// It logs in to each host twice: to ask for its architecture, and then for the whole session. In that, a constant
// shell script receives the program into a temporary directory, runs it as package agent describes, and removes the
// directory when it ends. Nothing that the user has typed is a part of a remote command: the directory's name goes
// through the standard input, and all else through the agent's protocol.
//
// The first failure of any host ends all sessions.
package hosts
