"""Runs workloads against a real cluster while faults are injected, and checks the recorded histories."""
