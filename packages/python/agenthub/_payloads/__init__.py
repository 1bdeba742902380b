"""Turns the values and files of a program into payloads, and payloads into files."""
