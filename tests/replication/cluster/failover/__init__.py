"""Tests of clusters whose nodes crash, freeze or lose their disks."""
