package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

var urlOptions = regexp.MustCompile(`the options are (.+) and (\S+);`)

// urls records the options of each kind of URL, which the binary lists when it refuses an unknown one. The command
// config opens no target.
func (e *extractor) urls(ctx context.Context) error {
	for _, url := range []string{"file:///target", "sftp://host.invalid/target", "s3://bucket/target"} {
		config := fmt.Sprintf("data: Data.fs\nrepository: repository\ntargets: [%q]\n", url+"?unknown=1")
		if err := os.WriteFile(filepath.Join(e.dir, "urls.yaml"), []byte(config), 0o600); err != nil {
			return err
		}
		out, _ := e.try(ctx, "config", "--config", "urls.yaml", "check")
		m := urlOptions.FindStringSubmatch(out)
		if m == nil {
			return fmt.Errorf("config check does not list the options of %s:\n%s", url, out)
		}
		scheme, _, _ := strings.Cut(url, ":")
		for _, name := range append(strings.Split(m[1], ", "), m[2]) {
			e.add("url " + scheme + " " + name)
		}
	}
	return nil
}
