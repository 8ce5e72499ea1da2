package main

import (
	"fmt"
	"strings"
	"time"
)

// manual returns the manual pages by their names: zodbrepl.1, and one for each command, such as zodbrepl-backup.1.
func (p program) manual(version string, made time.Time) map[string][]byte {
	pages := map[string][]byte{}
	page := func(name, summary, usage, text string) {
		title := strings.ReplaceAll(name, " ", "-")
		pages[title+".1"] = fmt.Appendf(nil, ".TH %s 1 %s \"zodbrepl %s\"\n.nh\n.ad l\n.SH NAME\n%s \\- %s\n"+
			".SH SYNOPSIS\n.nf\n%s\n.fi\n.SH DESCRIPTION\n%s", strings.ToUpper(roff(title)),
			made.Format(time.DateOnly), version, roff(title), roff(summary), roff(usage), text)
	}
	list, group := "", ""
	for _, c := range p.commands {
		if c.group != group {
			list, group = list+subsection(c.group), c.group
		}
		name := "zodbrepl-" + c.name
		list += fmt.Sprintf(".TP\n.BR %s (1)\n%s\n", roff(name), roff(c.summary))
		page("zodbrepl "+c.name, c.summary, c.usage, body(c.text)+".SH SEE ALSO\n.BR zodbrepl (1)\n")
	}
	usage, _, _ := strings.Cut(strings.TrimSpace(p.usage), "\n")
	page("zodbrepl", p.summary, usage, list+sharedOptions(p.shared)+
		".SH FILES\n.TP\n.I /etc/zodbrepl/zodbrepl.yaml\n"+
		"the databases of this host; see\n.BR zodbrepl\\-config (1)\n.TP\n.I /usr/share/doc/zodbrepl\n"+
		"the manual, with its index in docs/README.md, and examples for cron, keepalived, polkit and systemd\n")
	return pages
}

// sharedOptions returns the section OPTIONS of the main page, which begins with the introduction of the help text.
func sharedOptions(help string) string {
	introduction, options, _ := strings.Cut(help, "\nOPTIONS:\n")
	return optionsHeading + body(introduction) + strings.TrimPrefix(body(options), optionsHeading)
}

const optionsHeading = ".SH OPTIONS\n"

func subsection(title string) string { return `.SS "` + roff(title) + "\"\n" }

// body returns a help text as a part of a manual page. Its lines are filled, except for those that are indented.
func body(text string) string {
	var b strings.Builder
	const none, filled, verbatim, item = 0, 1, 2, 3
	in, options := none, false
	begin := func(kind int, macro string) {
		if in == verbatim {
			b.WriteString(".fi\n")
		}
		b.WriteString(macro)
		in = kind
	}
	for _, line := range strings.Split(strings.TrimRight(text, "\n"), "\n") {
		m := optionLine.FindStringSubmatch(line)
		indented := strings.HasPrefix(line, " ")
		switch {
		case line == "":
			begin(none, "")
			continue
		case options && groupLine.MatchString(line):
			begin(none, subsection(groupLine.FindStringSubmatch(line)[1]))
			continue
		case m != nil:
			if !options {
				begin(none, optionsHeading)
			}
			options = true
			begin(item, ".TP\n")
			if m[1] != "" {
				fmt.Fprintf(&b, "\\fB\\-%s\\fR, ", m[1])
			}
			fmt.Fprintf(&b, "\\fB\\-\\-%s\\fR", roff(m[2]))
			if m[3] != "" {
				fmt.Fprintf(&b, " \\fI%s\\fR", roff(m[3]))
			}
			b.WriteString("\n")
			line = m[4]
		case options && namesLine.MatchString(line):
			if in != filled {
				begin(filled, ".PP\n")
			}
		case strings.HasPrefix(line, " - "):
			begin(item, ".IP \\(bu 2\n")
			line = line[3:]
		case in == item && strings.HasPrefix(line, "   "):
		case indented && in != verbatim:
			begin(verbatim, ".PP\n.nf\n")
		case !indented && in != filled:
			begin(filled, ".PP\n")
		}
		if in != verbatim {
			line = strings.TrimSpace(line)
		}
		if line != "" {
			b.WriteString(roff(line) + "\n")
		}
	}
	begin(none, "")
	return b.String()
}

// roff returns a text that a manual page shows as it is, also a "-" that somebody copies or searches for.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(text)
	if strings.HasPrefix(text, ".") || strings.HasPrefix(text, "'") {
		text = `\&` + text
	}
	return text
}
