#!/usr/bin/env python3
"""Tests that `check.py` can't pass without a conclusive answer. Requires `eprover`."""

import contextlib
import io
import unittest
from unittest.mock import patch

import check
from experiments import OUTSIDER, Edit, Weakening

SMALL_MODEL = "honest_run(join) <- running. running. attack(entry) <- holds(secret)."


def passes(model, edits=(), new_attacks=()):
    with contextlib.redirect_stdout(io.StringIO()):
        return check.run_experiment(model, OUTSIDER, "test", edits, new_attacks)


def fake_prover(script):
    return patch.object(check, "PROVER", ["sh", "-c", script])


class ExperimentTests(unittest.TestCase):
    def test_sound_model_passes(self):
        self.assertTrue(passes(SMALL_MODEL))

    def test_unexpected_attack_fails(self):
        self.assertFalse(passes(SMALL_MODEL + " holds(secret)."))

    def test_missing_attack_fails(self):
        self.assertFalse(passes(SMALL_MODEL, [Edit("secret", "other")], ["entry"]))

    def test_unreachable_honest_run_fails(self):
        self.assertFalse(passes(SMALL_MODEL, [Edit("<- running", "<- stopped")]))

    def test_outdated_edit_fails(self):
        self.assertFalse(passes(SMALL_MODEL, [Edit("absent", "other")]))

    def test_ambiguous_edit_fails(self):
        self.assertFalse(passes(SMALL_MODEL, [Edit("running", "started")]))

    def test_syntax_error_fails(self):
        self.assertFalse(passes(SMALL_MODEL + " broken(."))


class ProverTests(unittest.TestCase):
    def test_inconclusive_answers_are_errors(self):
        scripts = [
            "exit 0",
            "exit 1",
            "echo SZS status ResourceOut; exit 7",
            "echo SZS status GaveUp; exit 1",
            "echo SZS status Satisfiable; kill -KILL $$",
        ]
        for script in scripts:
            with self.subTest(script), fake_prover(script), self.assertRaises(check.CheckError):
                check.reaches_any(SMALL_MODEL, "attack", ["entry"])

    def test_hanging_prover_is_an_error(self):
        with fake_prover("exec sleep 600"), patch.object(check, "PROVER_TIMEOUT", 0.1):
            with self.assertRaisesRegex(check.CheckError, "didn't finish"):
                check.reaches_any(SMALL_MODEL, "attack", ["entry"])

    def test_missing_prover_is_an_error(self):
        with patch.object(check, "PROVER", ["/nonexistent/eprover"]):
            with self.assertRaisesRegex(check.CheckError, "eprover is missing"):
                check.main()


class CoverageTests(unittest.TestCase):
    def test_attack_without_weakening_is_an_error(self):
        with self.assertRaisesRegex(check.CheckError, "no weakening enables the attack typo"):
            check.check_coverage(SMALL_MODEL + " attack(typo) <- never.")

    def test_weakening_without_attack_is_an_error(self):
        with patch.object(check, "WEAKENINGS", [Weakening("harmless", [], OUTSIDER, [])]):
            with self.assertRaisesRegex(check.CheckError, "must enable a new attack"):
                check.check_coverage(SMALL_MODEL)


if __name__ == "__main__":
    unittest.main()
