package monitor

import (
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// condition is a node.Condition with the values that its record does not hold. They are not fields of node.Condition,
// because that must equal the same condition read back from the state file.
type condition struct {
	node.Condition
	step  fault.Step // Next with its commands
	about string     // the repository that Message is about; "": none
}

func newCondition(name, message string, next fault.Step) condition {
	return condition{Condition: node.Condition{Name: name, Message: message, Next: next.String()}, step: next}
}

// conditionOf is node.ConditionOf for an error that is not nil, with its commands.
func conditionOf(err error) condition {
	return newCondition(node.ConditionOf(err).Name, fault.Line(err), fault.NextStep(err))
}

// condition returns s.Condition with its values.
func (s Status) condition() condition {
	if s.found.Condition == s.Condition {
		return s.found
	}
	return condition{Condition: s.Condition, step: s.Condition.NextStep()} // as it was recorded
}

// replace makes c the condition.
func (s *Status) replace(c condition) { s.Condition, s.found = c.Condition, c }

// set replaces the recorded condition. Since is kept only if the name is unchanged; otherwise it is unknown.
func (s *Status) set(c condition) {
	if c.Name == s.Condition.Name {
		c.Since = s.Condition.Since
	}
	s.replace(c)
}

// MapCommands is Verdict.MapCommands for the next steps of the condition and of the copies.
func (s *Status) MapCommands(change func(fault.Command) fault.Command) {
	if c := s.condition(); c.Next != "" {
		c.step = c.step.Map(change)
		c.Next = c.step.String()
		s.replace(c)
	}
	for i := range s.Copies {
		s.Copies[i].Next = s.Copies[i].Next.Map(change)
	}
	for i := range s.Held {
		s.Held[i].Remedy = s.Held[i].Remedy.Map(change)
	}
	for i := range s.Notes {
		s.Notes[i].Remedy = s.Notes[i].Remedy.Map(change)
	}
}
