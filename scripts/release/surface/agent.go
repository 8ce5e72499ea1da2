package main

import (
	"context"
	"encoding/xml"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// agent asks the OCF agent for its meta-data, as Pacemaker does. That text is not generated, so the code must also
// read each parameter and have a case for each action.
func (e *extractor) agent(ctx context.Context) error {
	files, err := e.files("scripts/ocf/zodbrepl")
	if err != nil {
		return err
	}
	// Stands in for the library of the package resource-agents, of which meta-data needs one constant.
	if err := os.WriteFile(filepath.Join(e.dir, "ocf-shellfuncs"), []byte("OCF_SUCCESS=0\n"), 0o600); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "/bin/sh", filepath.Join(e.tree, "scripts/ocf/zodbrepl"), "meta-data")
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "OCF_FUNCTIONS_DIR=" + e.dir}
	out, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("%s: %w", cmd, err)
	}
	var meta struct {
		Parameters []struct {
			Name     string `xml:"name,attr"`
			Required bool   `xml:"required,attr"`
			Content  struct {
				Type string `xml:"type,attr"`
			} `xml:"content"`
		} `xml:"parameters>parameter"`
		Actions []struct {
			Name string `xml:"name,attr"`
			Role string `xml:"role,attr"`
		} `xml:"actions>action"`
	}
	if err := xml.Unmarshal(out, &meta); err != nil {
		return fmt.Errorf("%s: %w", cmd, err)
	}
	code := comment.ReplaceAllString(files["zodbrepl"], "")
	has := func(before, name, after string) bool {
		return regexp.MustCompile(before + regexp.QuoteMeta(name) + after).MatchString(code)
	}
	for _, p := range meta.Parameters {
		subject := "ocf parameter " + p.Name
		if e.add(subject, p.Content.Type); !p.Required {
			e.add(subject, "optional")
		}
		if has(`\$\{?OCF_RESKEY_`, p.Name, `[^\w=]`) {
			e.add(subject, "read")
		}
	}
	for _, a := range meta.Actions {
		subject := strings.TrimSpace("ocf action " + a.Name + " " + a.Role)
		if e.add(subject); has(`\n`, a.Name, `\)`) {
			e.add(subject, "handled")
		}
	}
	return nil
}
