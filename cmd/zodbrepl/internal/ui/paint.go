package ui

// Paint returns a text that is safe to print in a colour, if the screen has colours.
func (t Screen) Paint(colour Colour, text string) string {
	if !t.colours || colour == "" || text == "" {
		return text
	}
	return "\x1b[" + string(colour) + "m" + text + "\x1b[0m"
}
