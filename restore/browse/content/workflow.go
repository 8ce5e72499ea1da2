package content

import (
	"maps"
	"slices"
	"strings"

	"zodbrepl/filestorage/pickle"
)

const workflowHistory = "workflow_history"

// ReviewStates has the review state of an item in each workflow, by the workflow's id.
type ReviewStates map[string]string

// ReviewStates returns the states that can be read. Plone keeps each in the last entry of the workflow's history.
func (it *Item) ReviewStates() ReviewStates {
	attribute, _ := it.Item(workflowHistory)
	histories, err := it.walk.Aside().Follow(attribute)
	if err != nil || histories.V == nil {
		return nil
	}
	if mapping, ok := histories.Mapping(); ok {
		histories = mapping
	}

	states := ReviewStates{}
	for pair := range slices.Chunk(histories.Items(), 2) {
		if entries, _ := pair[1].(pickle.Tuple); len(entries) > 0 {
			last := histories.Part(entries[len(entries)-1])
			states[nameOf(histories.Part(pair[0]))] = last.Text("review_state")
		}
	}
	return states
}

// Since returns the review states that differ from earlier ones, separated by commas; "" if there was no transition.
func (s ReviewStates) Since(earlier ReviewStates) string {
	var reached []string
	for _, workflow := range slices.Sorted(maps.Keys(s)) {
		if s[workflow] != "" && s[workflow] != earlier[workflow] {
			reached = append(reached, s[workflow])
		}
	}
	return strings.Join(reached, ", ")
}

// IsPermission reports whether an attribute has the roles to which Zope grants a permission, as _View_Permission does.
func IsPermission(attribute string) bool {
	return strings.HasPrefix(attribute, "_") && strings.HasSuffix(attribute, "_Permission")
}

// WithoutTransition returns the attributes other than those that a transition of a workflow writes.
func WithoutTransition(attributes []string) (others []string) {
	for _, name := range attributes {
		if name != workflowHistory && !IsPermission(name) {
			others = append(others, name)
		}
	}
	return others
}

// Labels returns attributes as people know them: the local roles are "sharing", and all permissions are one entry.
func Labels(attributes []string) (labels []string) {
	for _, name := range attributes {
		if name == "__ac_local_roles__" || name == "__ac_local_roles_block__" {
			name = "sharing"
		} else if IsPermission(name) {
			name = "permissions"
		}
		if !slices.Contains(labels, name) {
			labels = append(labels, name)
		}
	}
	return labels
}
