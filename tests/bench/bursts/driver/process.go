package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// process is a server that a trial has started.
type process struct {
	command *exec.Cmd
	logPath string
	exited  chan struct{}
}

// startProcess runs a binary in the directory, with its output in NAME.log. The environment is empty, so no variable
// tunes the allocator or configures the server.
func startProcess(directory, name, binary string, arguments []string) (*process, error) {
	log, err := os.Create(filepath.Join(directory, name+".log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()

	command := exec.Command(binary, arguments...)
	command.Dir = directory
	command.Env = []string{}
	command.Stdout = log
	command.Stderr = log
	// The server must not outlive a driver that is killed.
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := command.Start(); err != nil {
		return nil, err
	}

	started := &process{command: command, logPath: log.Name(), exited: make(chan struct{})}
	go func() {
		command.Wait()
		close(started.exited)
	}()
	return started, nil
}

// waitUntil polls the condition until it holds, the process exits or the context ends.
func (p *process) waitUntil(ctx context.Context, condition func() error) error {
	for {
		err := condition()
		if err == nil {
			return nil
		}
		select {
		case <-p.exited:
			return p.exitError()
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready: %w", filepath.Base(p.command.Path), err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// exitError describes how the process has ended. It is nil while the process runs.
func (p *process) exitError() error {
	select {
	case <-p.exited:
	default:
		return nil
	}
	log, _ := os.ReadFile(p.logPath)
	lines := strings.Split(strings.TrimSpace(string(log)), "\n")
	lastLine := lines[len(lines)-1]
	return fmt.Errorf("%s has ended (%s): %s", filepath.Base(p.command.Path), p.command.ProcessState, lastLine)
}

// peakResidentKiB returns the kernel's high-water mark, which unlike sampling misses no short peak.
func (p *process) peakResidentKiB() (int, error) {
	return numberInFile(fmt.Sprintf("/proc/%d/status", p.command.Process.Pid), `VmHWM:\s*(\d+) kB`)
}

func (p *process) kill() {
	p.command.Process.Kill()
	<-p.exited
}

// numberInFile returns the pattern's group in its first match.
func numberInFile(path, pattern string) (int, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	match := regexp.MustCompile(pattern).FindSubmatch(text)
	if match == nil {
		return 0, fmt.Errorf("nothing in %s matches %s", path, pattern)
	}
	return strconv.Atoi(string(match[1]))
}

// freePorts returns distinct ephemeral ports of the loopback interface.
func freePorts(count int) ([]int, error) {
	var ports []int
	for range count {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		// Open until the function returns, so that the kernel cannot choose this port again.
		defer listener.Close()
		ports = append(ports, listener.Addr().(*net.TCPAddr).Port)
	}
	return ports, nil
}
