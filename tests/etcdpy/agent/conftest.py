from tests.support.agents import hosts as hosts
