/* A slot moves between two shards that are commit quorums. README.md says what is modelled. */

#ifndef JOBS
#define JOBS 2
#endif
#ifndef WRITES
#define WRITES 2
#endif
#ifndef ELECTIONS
#define ELECTIONS 2
#endif

#define PausesBeforeOffer 1
#define AsksBeforeCommit 2
#define TellsBeforeCommit 3
#define AnswersBeforeCommit 4
#define WithdrawalLeavesImport 5
#define PreparedGivesUp 6
#define WinnerDeletesPrepared 7
#define WinnerWithdrawsGrant 8
#define ReadsAfterGrant 9
#define Witness 10
#ifndef FAULT
#define FAULT 0
#endif
#define breaks(rule) (FAULT == rule)

/* Pledges in an ownership. */
#define Offered 1
#define Granted 2
#define Prepared 3

/* Stages of a job, which only the memory of one primary has. */
#define Streaming 1
#define Offering 2
#define Paused 3
#define Importing 4
#define Answering 5

/* Messages. Once sent, each may arrive at any time, again, or never. */
#define ESTABLISH 1
#define ACCEPTED 2
#define PAUSED 4
#define REQUEST 8
#define GRANTED 16
#define WITHDRAWN 32
#define RECEIPT 64

/* Copies 0 and 1 are the data of the shards' primaries, 2 and 3 that of their deposed ones, 4 and 5 what a winner would have. */
#define shard(p) ((p) % 2)
#define LOG(p) (4 + shard(p))
#define at(p, j) ((p) * JOBS + (j))
bit owns[6] = { 1, 0, 0, 0, 1, 0 };
byte keys[6];            /* one bit for each write */
byte pledge[6 * JOBS];

bit runs[4];
bit dirty[4];            /* it has changed its data since it last saw a commit */
byte stage[4 * JOBS];
byte unanswered[2];      /* the writes that wait for their commit */

bit source[JOBS];
byte sent[JOBS];
byte lastKeys[JOBS];     /* what the stream has carried when PAUSED arrives */
byte jobs, writes, elections, acknowledged;
byte i;                  /* 0 between steps */

#define any(p, array, value) (array[at(p, 0)] == value || array[at(p, JOBS - 1)] == value)
#define isSealed(p) any(p, pledge, Granted)
#define isHeld(p) (isSealed(p) || any(p, stage, Paused))
#define exports(p) (any(p, stage, Streaming) || any(p, stage, Offering) || isHeld(p))
#define imports(p) (any(p, stage, Importing) || any(p, pledge, Prepared))
#define has(j, message) (sent[j] & message)
#define isSource(p, j) (j < jobs && source[j] == shard(p))
#define isTarget(p, j) (j < jobs && source[j] != shard(p))

inline copy(to, from) {
  owns[to] = owns[from];
  keys[to] = keys[from];
  for (i : 0 .. JOBS - 1) { pledge[at(to, i)] = pledge[at(from, i)] }
}

/* The data of a primary reaches a voter that can win. */
inline store(p) {
  copy(LOG(p), p);
  /* No acknowledged write is lost, at most one shard can serve the slot, and the source can end every wait of the target. */
  assert(((keys[4] | keys[5]) & acknowledged) == acknowledged);
  assert(!(owns[4] && !isSealed(4) && owns[5] && !isSealed(5)));
  for (i : 0 .. JOBS - 1) {
    assert(pledge[at(LOG(1 - source[i]), i)] != Prepared || pledge[at(LOG(source[i]), i)])
  }
  i = 0
}

/* What only a primary that has not been replaced can do. */
active [2] proctype group() {
#define p _pid
end:
  do
  :: d_step { dirty[p] -> printf("%d stores\n", p); store(p) }
  :: d_step { dirty[p] ->
       printf("%d commits\n", p);
       store(p);
       acknowledged = acknowledged | unanswered[p];
       unanswered[p] = 0;
       dirty[p] = 0 }
  :: d_step { owns[p] && !isHeld(p) && writes < WRITES ->
       printf("%d writes\n", p);
       keys[p] = keys[p] | 1 << writes;
       unanswered[p] = unanswered[p] | 1 << writes;
       writes++;
       dirty[p] = 1 }
  :: d_step { owns[p] && (!isSealed(p) || breaks(ReadsAfterGrant)) ->
       printf("%d reads\n", p);
       assert((keys[p] & acknowledged) == acknowledged) }
  :: d_step { elections < ELECTIONS ->
       printf("%d is replaced, and goes on as %d\n", p, p + 2);
       elections++;
       copy(p + 2, p);
       runs[p + 2] = 1;
       dirty[p + 2] = dirty[p];
       copy(p, LOG(p));
       for (i : 0 .. JOBS - 1) {
         stage[at(p + 2, i)] = stage[at(p, i)];
         stage[at(p, i)] = 0;
         if
         :: breaks(WinnerWithdrawsGrant) && pledge[at(p, i)] == Granted -> pledge[at(p, i)] = Offered
         :: else
         fi
       }
       if
       :: !owns[p] && (!imports(p) || breaks(WinnerDeletesPrepared)) -> keys[p] = 0
       :: else
       fi;
       unanswered[p] = 0;
       dirty[p] = 0;
       i = 0 }
  od
#undef p
}

/* What any primary does for one job. */
active [4 * JOBS] proctype job() {
#define p ((_pid - 2) / JOBS)
#define j ((_pid - 2) % JOBS)
#define my(array) array[at(p, j)]
#define isUp (p < 2 || runs[p])
end:
  do
  /* The source. */
  :: d_step { isUp && jobs == j && owns[p] && !exports(p) ->
       printf("%d begins job %d\n", p, j);
       jobs++;
       source[j] = shard(p);
       sent[j] = ESTABLISH;
       my(stage) = Streaming }
  :: d_step { my(stage) == Streaming && has(j, ACCEPTED) ->
       printf("%d offers job %d\n", p, j);
       my(pledge) = Offered;
       dirty[p] = 1;
       my(stage) = Offering }
  :: d_step { my(stage) == Offering && (!dirty[p] || breaks(PausesBeforeOffer)) ->
       printf("%d pauses job %d\n", p, j);
       lastKeys[j] = keys[p];
       sent[j] = sent[j] | PAUSED;
       my(stage) = Paused }
  :: d_step { my(stage) == Paused && has(j, REQUEST) ->
       printf("%d grants job %d\n", p, j);
       my(pledge) = Granted;
       dirty[p] = 1;
       my(stage) = 0 }
  :: d_step { my(stage) == Streaming || my(stage) == Offering || my(stage) == Paused || my(stage) == Importing ->
       printf("%d gives job %d up\n", p, j);
       my(stage) = 0 }
  :: d_step { my(pledge) == Granted && (!dirty[p] || breaks(TellsBeforeCommit)) && !has(j, GRANTED) ->
       printf("%d tells that job %d is granted\n", p, j);
       sent[j] = sent[j] | GRANTED }
  :: d_step { my(pledge) == Offered && !my(stage) && !has(j, WITHDRAWN) ->
       printf("%d tells that job %d is withdrawn\n", p, j);
       sent[j] = sent[j] | WITHDRAWN }
  :: d_step { has(j, RECEIPT) && (my(pledge) == Granted && !dirty[p] || my(pledge) == Offered && !my(stage)) ->
       printf("%d forgets job %d\n", p, j);
       if
       :: my(pledge) == Granted -> owns[p] = 0; keys[p] = 0; assert(!breaks(Witness) || j == 0 || elections == 0)
       :: else
       fi;
       my(pledge) = 0;
       dirty[p] = 1 }

  /* The target. */
  :: d_step { isUp && isTarget(p, j) && has(j, ESTABLISH) && !owns[p] && !imports(p) ->
       printf("%d accepts job %d\n", p, j);
       sent[j] = sent[j] & ~ESTABLISH | ACCEPTED;
       keys[p] = 0;
       dirty[p] = 1;
       my(stage) = Importing }
  :: d_step { my(stage) == Importing && has(j, PAUSED) ->
       printf("%d prepares job %d\n", p, j);
       keys[p] = lastKeys[j];
       my(pledge) = Prepared;
       dirty[p] = 1;
       my(stage) = 0 }
  :: d_step { my(pledge) == Prepared && (!dirty[p] || breaks(AsksBeforeCommit)) && !has(j, REQUEST) ->
       printf("%d asks for job %d\n", p, j);
       sent[j] = sent[j] | REQUEST }
  :: d_step { my(pledge) == Prepared && breaks(PreparedGivesUp) ->
       printf("%d times out in job %d\n", p, j);
       keys[p] = 0;
       my(pledge) = 0;
       dirty[p] = 1 }
  :: d_step { isUp && isTarget(p, j) && has(j, GRANTED) && my(stage) != Answering ->
       printf("%d hears that job %d is granted\n", p, j);
       owns[p] = owns[p] || my(pledge) == Prepared;
       my(pledge) = 0;
       dirty[p] = 1;
       my(stage) = Answering }
  :: d_step { isUp && isTarget(p, j) && has(j, WITHDRAWN) && my(stage) != Answering ->
       printf("%d hears that job %d is withdrawn\n", p, j);
       keys[p] = (my(pledge) == Prepared -> 0 : keys[p]);
       my(pledge) = 0;
       dirty[p] = 1;
       if
       :: breaks(WithdrawalLeavesImport) && my(stage) == Importing -> sent[j] = sent[j] | RECEIPT
       :: else -> my(stage) = Answering
       fi }
  :: d_step { my(stage) == Answering && (!dirty[p] || breaks(AnswersBeforeCommit)) ->
       printf("%d answers for job %d\n", p, j);
       sent[j] = sent[j] | RECEIPT;
       my(stage) = 0 }
  od
}
