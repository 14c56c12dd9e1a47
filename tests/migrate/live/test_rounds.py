"""Work that is shared by all who ask for it during a round."""

from twisted.internet.defer import Deferred

from znoded.migrate.live.rounds import Rounds


def test_each_caller_gets_the_result_or_the_error_of_a_round_that_began_after_its_call():
    begun, results = [], []

    async def work():
        begun.append(Deferred())
        return await begun[-1]

    rounds = Rounds(work)
    for _ in range(3):
        rounds.next().addErrback(lambda failure: failure.type).addCallback(results.append)
    begun[0].errback(KeyError())
    begun[1].callback("second")
    assert (results, len(begun)) == ([KeyError, "second", "second"], 2)
