package sshtest

import "slices"

// extensions are the extensions of OpenSSH that the server offers, except those in Options.Without.
var extensions = []struct{ name, version string }{
	{"posix-rename", "1"}, {"statvfs", "2"}, {"hardlink", "1"}, {"fsync", "1"},
}

// has reports whether the server offers an extension. The name has no domain.
func (s *Server) has(name string) bool {
	for _, e := range extensions {
		if e.name == name {
			return !slices.Contains(s.Without, name+"@openssh.com")
		}
	}
	return false
}

// version returns the answer to init: the version, then the offered extensions. pkg/sftp has one list of extensions
// for all servers of a process, so it cannot give this answer.
func (s *Server) version(p packet) packet {
	b := slices.Clone(p[:min(5, len(p))])
	for _, e := range extensions {
		if s.has(e.name) {
			b = appendString(appendString(b, e.name+"@openssh.com"), e.version)
		}
	}
	return b
}

// record records a request with the verdict of the rule.
func (s *Server) record(r *Request) {
	if r.Op == "write" {
		s.written.Add(int64(r.Length))
	}
	s.mu.Lock()
	rule := s.rule
	s.mu.Unlock()
	if rule != nil {
		r.Verdict = rule(*r)
	}
	s.mu.Lock()
	s.requests = append(s.requests, *r)
	s.mu.Unlock()
}
